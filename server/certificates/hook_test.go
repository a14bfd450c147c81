package certificates

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

func TestHook(t *testing.T) {
	dir := t.TempDir()
	program, fifo := filepath.Join(dir, "hook"), filepath.Join(dir, "fifo")
	script := "#!/bin/sh\ncase $3 in\nrefused) echo no right to $1 >&2; exit 3;;\nhanging) sleep 600 >" + fifo + ";;\nesac\n"
	if err := syscall.Mkfifo(fifo, 0o600); err != nil {
		t.Fatal(err)
	}
	syscall.ForkLock.RLock() // a child of another test would keep the file open for writing
	err := os.WriteFile(program, []byte(script), 0o700)
	if syscall.ForkLock.RUnlock(); err != nil {
		t.Fatal(err)
	}
	h := hook{program: program, raw: true}
	if err := h.Present(t.Context(), "good", "t", "k"); err != nil {
		t.Error(err)
	}
	if err := h.CleanUp(t.Context(), "refused", "t", "k"); err == nil || !strings.Contains(err.Error(), "no right to cleanup") {
		t.Errorf("got %v", err)
	}

	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- h.Present(ctx, "hanging", "t", "k") }()
	child, err := os.Open(fifo) // returns once the program's child runs
	if cancel(); err != nil {
		t.Fatal(err)
	}
	defer child.Close()
	if _, err := io.Copy(io.Discard, child); err != nil || <-ended == nil { // the copy ends with that child
		t.Errorf("a cancelled program has succeeded: %v", err)
	}
}
