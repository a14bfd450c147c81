package seed

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// TestMoveIntoQuota: a move that runs out of room loses nothing, and the next one does the rest.
func TestMoveIntoQuota(t *testing.T) {
	must := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	root, err := os.OpenRoot(dir)
	must(err)
	defer root.Close()
	must(root.MkdirAll("from/dir", 0o700), root.Mkdir("to", 0o700))
	if err := unix.Mount("tmpfs", dir+"/to", "tmpfs", 0, "size=64k"); err != nil {
		t.Skipf("needs to mount a file system: %v", err)
	}
	defer func() { must(unix.Unmount(dir+"/to", unix.MNT_DETACH)) }()
	large := strings.Repeat("x", 1<<17)
	for name, text := range map[string]string{"from/a": "a", "from/both": "old", "to/both": "new", "from/dir/large": large} {
		must(root.WriteFile(name, []byte(text), 0o600))
	}
	must(root.Symlink("a", "from/link"))
	if _, err := Move(t.Context(), root, "from", "to"); !errors.Is(err, unix.ENOSPC) {
		t.Fatalf("got %v, want no space", err)
	}
	must(unix.Mount("", dir+"/to", "", unix.MS_REMOUNT, "size=1m"))
	if left, err := Move(t.Context(), root, "from", "to"); err != nil || !slices.Equal(left, []string{"both"}) {
		t.Fatalf("left %v, %v", left, err)
	}
	for name, want := range map[string]string{"to/link": "a", "from/both": "old", "to/both": "new", "to/dir/large": large} {
		if got, err := root.ReadFile(name); string(got) != want {
			t.Errorf("%s: got %.10q, %v", name, got, err)
		}
	}
}
