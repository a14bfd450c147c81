package storage

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

func TestRenameEndsReaders(t *testing.T) {
	dir, ref := t.TempDir(), api.Ref{Service: "app", ID: "a"}
	s, err := Open(Config{DataDir: dir, Dir: filepath.Join(dir, ".ten")})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if err := os.MkdirAll(filepath.Join(dir, Name(ref)), 0o700); err != nil {
		t.Fatal(err)
	}
	renamed := make(chan error, 1)
	err = s.ReadData(t.Context(), ref, func(ctx context.Context, _ *os.Root) error {
		go func() { renamed <- s.Rename(Name(ref), Name(ref)+".outdated") }()
		<-ctx.Done()
		if _, err := os.Stat(filepath.Join(dir, Name(ref))); err != nil {
			return err
		}
		return context.Cause(ctx)
	})
	if api.CodeOf(err) != api.CodeConflict {
		t.Fatalf("the reader got %v", err)
	}
	if err := <-renamed; err != nil {
		t.Error(err)
	}
}
