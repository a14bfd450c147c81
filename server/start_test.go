package server

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/runtime/fake"
	"github.com/tenement-fleet/tenement/server/config"
)

// TestFailedStart: whichever part can't be opened, the error says so and nothing is left:
// no goroutine, no lock, no socket. Once the obstacle is gone the next start works.
func TestFailedStart(t *testing.T) {
	for _, tc := range []struct{ obstacle, want string }{
		{".ten/logs", "logs"},
		{".ten/raft", "raft"},
		{".ten/run", "run"},
		{".ten/pending-tokens", "token"},
		{".ten/lock/x", "lock"},
		{"ten.sock", "ten.sock"},
	} {
		t.Run(tc.obstacle, func(t *testing.T) {
			dir := tempDir(t)
			path := filepath.Join(dir, tc.obstacle)
			if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(path, []byte("in the way"), 0o600); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(filepath.Join(dir, "tenement.toml"), []byte(oneService), 0o600); err != nil {
				t.Fatal(err)
			}
			m := fake.NewMachine(nil)
			defer m.Close()
			err := Run(t.Context(), testOptions(m, dir))
			if err == nil || !strings.Contains(err.Error(), tc.want) {
				t.Errorf("run: %v; want an error about %s", err, tc.want)
			}
			if fi, err := os.Lstat(filepath.Join(dir, "ten.sock")); err == nil && fi.Mode()&fs.ModeSocket != 0 {
				t.Error("ten.sock was left")
			}
			if strings.HasSuffix(tc.obstacle, "/x") {
				path = filepath.Dir(path)
			}
			if err := os.RemoveAll(path); err != nil {
				t.Fatal(err)
			}
			s := startServer(t, dir)
			if _, body := s.get("one.app.localhost", "/"); body != "app:one\n" {
				t.Errorf("got %q", body)
			}
			for name, want := range map[string]fs.FileMode{".ten": 0o700, "ten.sock": 0o600} {
				if fi, err := os.Stat(filepath.Join(dir, name)); err != nil || fi.Mode().Perm() != want {
					t.Errorf("%s: %v, %v; want mode %o", name, fi.Mode(), err, want)
				}
			}
		})
	}
}

// TestOneServerADirectory: the second is refused, and takes nothing from the first.
func TestOneServerADirectory(t *testing.T) {
	s := startServer(t, tempDir(t))
	m := fake.NewMachine(nil)
	defer m.Close()
	if err := Run(t.Context(), testOptions(m, s.dir)); err == nil || !strings.Contains(err.Error(), "another server") {
		t.Errorf("a second server: %v", err)
	}
	if _, err := s.client.ServerHealth(t.Context()); err != nil {
		t.Errorf("the first: %v", err)
	}
}

func TestPortInUse(t *testing.T) {
	s := startServer(t, tempDir(t))
	dir := tempDir(t)
	if err := os.WriteFile(filepath.Join(dir, "tenement.toml"), []byte(oneService), 0o600); err != nil {
		t.Fatal(err)
	}
	m := fake.NewMachine(nil)
	defer m.Close()
	opts := testOptions(m, dir)
	load := opts.Load
	opts.Load = func() (cfg *config.Config, err error) {
		if cfg, err = load(); err == nil {
			_, err = fmt.Sscanf(s.addr, "127.0.0.1:%d", &cfg.Port)
		}
		return cfg, err
	}
	if err := Run(t.Context(), opts); err == nil || !strings.Contains(err.Error(), "in use") || !strings.Contains(err.Error(), "--port") {
		t.Errorf("got %v", err)
	}
}
