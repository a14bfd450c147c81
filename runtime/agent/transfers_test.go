package agent

import (
	"errors"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// stuckStorage can remove, but not rename.
type stuckStorage struct {
	plainStorage
	root *os.Root
}

func (s stuckStorage) Remove(name string) error  { return s.root.RemoveAll(name) }
func (stuckStorage) Rename(string, string) error { return syscall.EIO }

func someTransfers(t *testing.T, dir string) *transfers {
	t.Helper()
	root, err := os.OpenRoot(dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { root.Close() })
	a, err := openTransfers(filepath.Join(dir, ".run"), root, stuckStorage{root: root})
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// noteOnFullDisk notes a transfer while a limit on the size of files makes writes fail as a full disk
// does. It is for a process of its own: the limit holds for the test's own files, too.
func noteOnFullDisk(dir string) error {
	signal.Ignore(syscall.SIGXFSZ)
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	a, err := openTransfers(filepath.Join(dir, ".run"), root, stuckStorage{root: root})
	if err != nil {
		return err
	}
	if err := syscall.Setrlimit(syscall.RLIMIT_FSIZE, &syscall.Rlimit{Cur: 1, Max: 1}); err != nil {
		return err
	}
	return a.set(ref1, transfer{Generation: 4})
}

// TestFailedNoteKeepsFormer: on a full disk the note of fetched data stays what it was.
func TestFailedNoteKeepsFormer(t *testing.T) {
	dir := t.TempDir()
	former := transfer{Generation: 3, Fetched: true, Known: true}
	if err := someTransfers(t, dir).set(ref1, former); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(os.Args[0])
	cmd.Env = []string{envProgram + "=full disk", "DIR=" + dir}
	if out, _ := cmd.CombinedOutput(); !strings.Contains(string(out), syscall.EFBIG.Error()) {
		t.Errorf("write beyond the limit: %s", out)
	}
	if got, _ := someTransfers(t, dir).get(ref1); got != former {
		t.Errorf("the next ten reads %+v", got)
	}
}

// TestOutdatedStaysMarked: data that others have written to since stay marked as such when
// they can't be moved aside.
func TestOutdatedStaysMarked(t *testing.T) {
	dir := t.TempDir()
	a := someTransfers(t, dir)
	if err := errors.Join(os.MkdirAll(filepath.Join(dir, dataPath(ref1)), 0o700), a.sent.set(ref1, true)); err != nil {
		t.Fatal(err)
	}
	if _, err := a.keepLocal(ref1, 5); !errors.Is(err, syscall.EIO) {
		t.Errorf("data that can't be moved: %v", err)
	}
	if !a.sent.has(ref1) || !someTransfers(t, dir).sent.has(ref1) {
		t.Error("outdated data pass for the newest")
	}
}
