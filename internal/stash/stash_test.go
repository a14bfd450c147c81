package stash

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
)

func TestOnlyAWholeFileOfTheFormatIsRead(t *testing.T) {
	f, got := File{Path: filepath.Join(t.TempDir(), "f"), Format: "words 1"}, ""
	get := func(r *Reader) { got = r.Text() }
	if err := f.Read(get); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("without a file: %v", err)
	}
	if err := errors.Join(f.Write(func(w *Writer) { w.Text("word") }), f.Read(get)); err != nil || got != "word" {
		t.Fatalf("%v, %v", got, err)
	}
	if err := (File{Path: f.Path, Format: "words 2"}).Read(get); !errors.Is(err, ErrFormat) {
		t.Errorf("another format: %v", err)
	}
	for _, get := range []func(*Reader){func(*Reader) {}, func(r *Reader) { r.Text(); r.Text() }} {
		if err := f.Read(get); !errors.Is(err, ErrFormat) {
			t.Errorf("fewer or more values: %v", err)
		}
	}
	whole, err := os.ReadFile(f.Path)
	if err != nil {
		t.Fatal(err)
	}
	for i := range whole {
		flipped := slices.Clone(whole)
		flipped[i] ^= 1
		for _, content := range [][]byte{whole[:i], flipped} {
			if err := errors.Join(os.WriteFile(f.Path, content, 0o600), f.Read(get)); !errors.Is(err, ErrDamaged) {
				t.Errorf("%q: %v", content, err)
			}
		}
	}
}

func TestAFullDiskLeavesNoPart(t *testing.T) {
	for durable, files := range map[bool]int{true: 1, false: 0} {
		f := File{Path: filepath.Join(t.TempDir(), "f"), Durable: durable}
		err := errors.Join(f.Write(func(*Writer) {}), f.write(func(w *Writer) {
			for range 1 << 20 {
				w.Uint(1)
			}
		}, 1<<19, syscall.ENOSPC))
		if left, _ := os.ReadDir(filepath.Dir(f.Path)); !errors.Is(err, syscall.ENOSPC) || len(left) != files {
			t.Errorf("durable %v: %v, left %v", durable, err, left)
		}
		if err := f.Read(func(*Reader) {}); durable && err != nil {
			t.Errorf("the former file: %v", err)
		}
	}
}
