package tree

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func openRoot(t *testing.T) (root *os.Root, at func(name ...string) string) {
	t.Helper()
	dir := t.TempDir()
	root, err := os.OpenRoot(dir)
	must(t, err)
	t.Cleanup(func() { _ = root.Close() })
	return root, func(name ...string) string { return filepath.Join(dir, filepath.Join(name...)) }
}

// TestWalk: everything is visited once, whatever its name, and can be had by it; links are not followed.
func TestWalk(t *testing.T) {
	root, at := openRoot(t)
	want := []string{"top", "top/fifo", "top/out", "top/…", "top/\xff", "top/\xff/a\xc3", "top/\xff/loop"}
	must(t, os.MkdirAll(at("top", "\xff"), 0o700), os.WriteFile(at("top", "\xff", "a\xc3"), nil, 0o600), os.Mkdir(at("top", "…"), 0o700),
		os.Symlink("..", at("top", "\xff", "loop")), os.Symlink("/etc", at("top", "out")), syscall.Mkfifo(at("top", "fifo"), 0o600),
		os.Mkdir(at("other"), 0o700))
	var got []string
	must(t, Walk(root, "top", func(e Entry, err error) error {
		if err != nil {
			return err
		}
		got = append(got, e.Path)
		info, err := e.Dir.Lstat(e.Name)
		if !os.SameFile(info, e.FileInfo) {
			t.Errorf("%q is not %q in its directory", e.Path, e.Name)
		}
		return err
	}))
	if slices.Sort(got); !slices.Equal(got, want) {
		t.Errorf("visited %q, want %q", got, want)
	}
}

// TestWalkMany: a directory that is read in several parts.
func TestWalkMany(t *testing.T) {
	root, at := openRoot(t)
	for i := range 2*readAtOnce + 1 {
		must(t, os.Symlink("x", at(strings.Repeat("x", i%200+1)+string(rune('a'+i/200)))))
	}
	count := 0
	must(t, Walk(root, ".", func(_ Entry, err error) error { count++; return err }))
	if count != 2*readAtOnce+2 {
		t.Errorf("visited %d", count)
	}
}

// TestWalkDeep: what is nested deeper than any path leads is an error of its directory only.
func TestWalkDeep(t *testing.T) {
	root, at := openRoot(t)
	must(t, os.Mkdir(at("beside"), 0o700), os.Mkdir(at("deep"), 0o700))
	long := strings.Repeat("x", 255)
	for range 20 {
		must(t, os.Mkdir(at("next"), 0o700), os.Rename(at("deep"), at("next", long)), os.Rename(at("next"), at("deep")))
	}
	levels, refused, beside := 0, 0, false
	must(t, Walk(root, ".", func(e Entry, err error) error {
		switch {
		case errors.Is(err, syscall.ENAMETOOLONG):
			refused++
			return nil
		case e.Name == "beside":
			beside = true
		case e.Name == long:
			levels++
		}
		return err
	}))
	if levels != maxPath/256 || refused != 1 || !beside {
		t.Errorf("%d levels, %d refused, beside it: %t", levels, refused, beside)
	}
}

// TestWalkChanges: what takes a directory's place before it is read is neither followed nor
// waited for.
func TestWalkChanges(t *testing.T) {
	for name, replace := range map[string]func(path string) error{
		"nothing":        func(string) error { return nil },
		"a file":         func(path string) error { return os.WriteFile(path, nil, 0o600) },
		"a FIFO":         func(path string) error { return syscall.Mkfifo(path, 0o600) },
		"a link":         func(path string) error { return os.Symlink("other", path) },
		"a link out":     func(path string) error { return os.Symlink("/etc", path) },
		"a link to none": func(path string) error { return os.Symlink("none", path) },
		"a directory":    func(path string) error { return os.Rename(filepath.Join(filepath.Dir(path), "other"), path) },
	} {
		t.Run(name, func(t *testing.T) {
			root, at := openRoot(t)
			must(t, os.MkdirAll(at("dir", "inside"), 0o700), os.MkdirAll(at("other", "x"), 0o700))
			gone := false
			must(t, Walk(root, "dir", func(e Entry, err error) error {
				switch {
				case errors.Is(err, fs.ErrNotExist):
					gone = true
					return nil
				case err == nil && e.Path == "dir":
					return errors.Join(os.Rename(at("dir"), at("moved")), replace(at("dir")))
				}
				t.Errorf("visited %q, %v", e.Path, err)
				return err
			}))
			if !gone {
				t.Error("nothing was noticed")
			}
		})
	}
}

func TestWalkDataLeavesOutTheLayer(t *testing.T) {
	root, err := os.OpenRoot(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	if err := errors.Join(root.MkdirAll(LayerDir+"/upper", 0o700), root.MkdirAll("a/"+LayerDir, 0o700)); err != nil {
		t.Fatal(err)
	}
	var got []string
	err = WalkData(root, func(e Entry, err error) error {
		got = append(got, e.Path)
		return err
	})
	if want := []string{".", "a", "a/" + LayerDir}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}
