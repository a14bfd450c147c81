package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

// TestDataOutliveTheirServer kills the server of a tenant, and then brings it back with later writes.
func TestDataOutliveTheirServer(t *testing.T) {
	if !long() {
		t.Skip("waits for three votes and the end of a lease: set TEN_E2E_LONG")
	}
	t.Parallel()
	for _, way := range []string{"replace", "stop"} {
		t.Run(way, func(t *testing.T) {
			t.Parallel()
			outliveServer(t, way)
		})
	}
}

func outliveServer(t *testing.T, way string) {
	const ref, host = "app:a", "a.app.localhost"
	f := startFleet(t, 3, appConfig("isolation = 'process'\nstorage_replicas = 1\non_disconnect = '"+way+"'", ""))
	f.nodes[0].put("/api/instances/"+ref, api.Instance{Desired: api.DesiredRunning})
	owners, _ := f.owners(f.nodes[0], ref)
	lost := owners[ref]
	other := f.nodes[(slices.Index(f.nodes, lost)+1)%3]
	reads := func(s *ten, want string) error {
		if _, got, err := s.try("GET", host, "/note", ""); err != nil || got != want+"\n" {
			return fmt.Errorf("got %q, want %q: %w", got, want, err)
		}
		return nil
	}
	prints := func(want string, args ...string) {
		t.Helper()
		until(t, patience, func() error {
			if out, problem, _ := other.exec(args...); !strings.Contains(out, want) {
				return fmt.Errorf("ten %v lacks %q: %s%s", args, want, out, problem)
			}
			return nil
		})
	}
	lost.want(host, "/note?text=replicated", "replicated")
	lost.run("stop", ref)
	other.waitState(ref, api.StateAsleep)
	prints("current", "storage", "ls")
	var storage api.Storage
	if _, err := lost.local(t.Context(), "GET", "/api/instances/"+ref+"/storage", &storage); err != nil {
		t.Fatal(err)
	}

	f.waitVoters(3) // until then the cluster needs its first server
	lost.die()
	t.Log("it answers elsewhere after", until(t, 3*elsewhere, func() error { return reads(other, "replicated") }))
	prints("went on from a replica", "ps")
	other.want(host, "/note?text=newer", "newer")

	if err := os.WriteFile(filepath.Join(storage.Path, "note"), []byte("never sent"), 0o600); err != nil {
		t.Fatal(err)
	}
	lost.start()
	until(t, patience, func() error { return reads(lost, "newer") })
	prints(ref, "storage", "adopt")
	other.run("storage", "adopt", ref, "--yes")
	until(t, patience, func() error { return reads(other, "never sent") })
}

// TestStopWarnsOfAnOverdueReplica: the only other server has an old replica, and can store no newer one.
func TestStopWarnsOfAnOverdueReplica(t *testing.T) {
	t.Parallel()
	f := startFleet(t, 2, appConfig("isolation = 'process'\nstorage_replicas = 1", ""))
	f.nodes[0].put("/api/instances/app:a", api.Instance{Desired: api.DesiredRunning})
	owners, _ := f.owners(f.nodes[0], "app:a")
	owner := owners["app:a"]
	warns := func(note string) bool {
		owner.want("a.app.localhost", "/note?text="+note, note)
		_, said, _ := owner.exec("stop", "app:a")
		return strings.Contains(said, "no replica has the last writes of app:a")
	}
	if warns("sent") {
		t.Error("it warns although the holder works")
	}
	until(t, patience, func() error {
		if out, problem, _ := owner.exec("storage", "ls"); !strings.Contains(out, "1, current") {
			return errors.New(out + problem)
		}
		return nil
	})
	store := filepath.Join(f.nodes[1-slices.Index(f.nodes, owner)].dataDir, ".ten", "replicas")
	until(t, patience, func() error { return errors.Join(os.RemoveAll(store), os.WriteFile(store, nil, 0o600)) })
	if !warns("unsent") {
		t.Error("it does not warn")
	}
}
