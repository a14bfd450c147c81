package server

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/storage"
	"github.com/tenement-fleet/tenement/server/config"
)

// TestDataThroughAPI: a server keeps an instance within its quota, takes and restores
// snapshots of it while it is in use, and removes what it has left when that is confirmed.
func TestDataThroughAPI(t *testing.T) {
	dir := tempDir(t)
	text := "[service.app]\ncommand = \"true\"\nstorage_quota_mb = 10\n[instances]\napp = [\"one\"]\n"
	if err := os.WriteFile(filepath.Join(dir, "tenement.toml"), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	probe, err := storage.Open(storage.Config{DataDir: dir, Dir: config.Internal(dir)})
	if err != nil {
		t.Fatal(err)
	}
	lacks := probe.Lacks()["storage_quota"]
	if err := probe.Close(); err != nil {
		t.Error(err)
	}
	if lacks != "" {
		t.Skip(lacks)
	}
	s := startServer(t, dir)
	s.get("one.app.localhost", "/")
	file, ctx := filepath.Join(dir, "app", "one", "f"), t.Context()
	if err := os.WriteFile(file, make([]byte, 2*api.MiB), 0o600); err != nil {
		t.Fatal(err)
	}
	all, err := s.client.Storages(ctx)
	if err != nil || len(all) != 1 || all[0].Enforced == "" || all[0].Used < 2*api.MiB || all[0].Used > 3*api.MiB || all[0].Quota != 10*api.MiB {
		t.Fatalf("storage %+v, %v", all, err)
	}
	made, err := s.client.CreateDataSnapshot(ctx, refOne, "")
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.Remove(file), s.client.RestoreDataSnapshot(ctx, refOne, made.Name)); err != nil {
		t.Fatal(err)
	}
	if _, body := s.get("one.app.localhost", "/"); body != "app:one\n" {
		t.Errorf("after the restore it says %q", body)
	}
	if fi, err := os.Stat(file); err != nil || fi.Size() != int64(2*api.MiB) {
		t.Errorf("restored %v, %v", fi, err)
	}
	if left, err := s.client.Leftovers(ctx); err != nil || len(left) != 0 {
		t.Errorf("leftovers %v, %v", left, err)
	}

	if _, err := s.client.Spawn(ctx, api.Ref{Service: "app", ID: "two"}); err != nil {
		t.Fatal(err)
	}
	if err := s.client.Purge(ctx, api.Ref{Service: "app", ID: "two"}); err != nil {
		t.Fatal(err)
	}
	gone := func() []*api.Leftover { // once its program has ended
		for {
			left, err := s.client.Leftovers(ctx)
			if err != nil || len(left) > 0 {
				return left
			}
		}
	}()
	if len(gone) != 1 || gone[0].Path != "app/two" || !strings.Contains(gone[0].Reason, "removed") {
		t.Fatalf("leftovers %+v", gone)
	}
	removed, err := s.client.RemoveLeftovers(ctx, api.StorageGC{Leftovers: []api.Leftover{*gone[0]}})
	if _, statErr := os.Stat(filepath.Join(dir, "app", "two")); err != nil || len(removed) != 1 || !errors.Is(statErr, os.ErrNotExist) {
		t.Errorf("removed %v, %v, %v", removed, err, statErr)
	}
	if err := s.stop(ErrInterrupted); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(file); probe.Unmount() == nil && err == nil && all[0].Enforced == api.QuotaByImage {
		t.Error("an image is still mounted")
	}
}
