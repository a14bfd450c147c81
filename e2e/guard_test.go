package e2e

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestReleasedGuard: a guard is refused beside a released server, and the released command line keeps it.
func TestReleasedGuard(t *testing.T) {
	t.Parallel()
	old := releasedBinary(t)
	file := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(file, []byte("sesame\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	f := newFleet(t, 2, "")
	first, second := f.nodes[0], f.nodes[1]
	first.binary = old
	first.start()
	second.flags = append(second.flags, "--join", first.host, "--secret-file", filepath.Join(first.dataDir, ".ten", "secret"))
	second.start()
	second.run("routes", "set", "shop", "--host", shop, "--mode", "maintenance")
	guard := []string{"routes", "set", "shop", "--user", "ann", "--password-file", file}
	for s, want := range map[*ten]string{first: "too old for guards", second: "version 5"} {
		if _, text, code := s.exec(guard...); code == 0 || !strings.Contains(text, want) {
			t.Errorf("beside an old server: exit %d, %s; want %q", code, text, want)
		}
	}
	first.run("upgrade", "--binary", tenBinary)
	until(t, patience, func() error {
		if _, text, code := second.exec(guard...); code != 0 {
			return errors.New(text)
		}
		return nil
	})
	second.cli = old
	second.run("routes", "set", "shop", "--message", "Back at 10.")
	if status, body := second.get(shop, "/"); status != 401 {
		t.Errorf("after the released client's change: got %d %s", status, body)
	}
	if status, body := second.get("ann:sesame@"+shop, "/"); status != 503 || !strings.Contains(body, "Back at 10.") {
		t.Errorf("with the password: got %d %s", status, body)
	}
}
