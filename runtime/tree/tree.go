// Package tree goes through directory trees that programs have made, and may be changing. A
// name may be any bytes that the kernel takes; [io/fs] refuses names that are not UTF-8.
package tree

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"syscall"
)

const (
	// maxPath is the longest path of a directory, in bytes, that a walk goes into. The kernel takes no
	// longer one, so a program makes one only on purpose. A walk has a file open for each level.
	maxPath = 4096
	// readAtOnce is how many entries of a directory are in memory at once.
	readAtOnce = 1024
)

// Entry is a file of any type that [Walk] has come to.
type Entry struct {
	fs.FileInfo          // of a link itself
	Dir         *os.Root // open until the visit ends
	Name        string   // where the file is in Dir
	Path        string   // where it is in the root that Walk was given
}

// Visit takes an entry. A directory that can't be read comes a second time, with an error:
// [fs.ErrNotExist] if it has gone meanwhile, [syscall.ENAMETOOLONG] if it is too deep. With an
// error, the entry may be empty. If the visit of a directory returns [fs.SkipDir], the walk leaves
// out what is in it.
type Visit func(e Entry, err error) error

// Walk visits the file of that name in a root and, if it is a directory, everything below it. It visits a
// directory before what is in it, and has no other order. It follows no links. It ends with the first
// error that a visit returns.
func Walk(root *os.Root, name string, visit Visit) error { return walk(root, name, name, visit) }

// LayerDir is in the data directory of an instance whose image has a writable layer. It counts towards the
// quota, and is no data.
const LayerDir = ".ten-layer"

// WalkData is Walk over all data of a data directory.
func WalkData(root *os.Root, visit Visit) error {
	return Walk(root, ".", func(e Entry, err error) error {
		if err == nil && e.Path == LayerDir && e.IsDir() {
			return fs.SkipDir
		}
		return visit(e, err)
	})
}

func walk(in *os.Root, name, at string, visit Visit) error {
	info, err := in.Lstat(name)
	if err != nil {
		return visit(Entry{}, err)
	}
	e := Entry{info, in, name, at}
	if err := visit(e, nil); errors.Is(err, fs.SkipDir) {
		return nil
	} else if err != nil || !e.IsDir() {
		return err
	}
	dir, err := e.open()
	if err != nil {
		return visit(e, err)
	}
	defer dir.Close() //nolint:errcheck // only read
	below, err := e.files(dir, visit)
	for i := 0; i < len(below) && err == nil; i++ {
		err = walk(dir, below[i], path.Join(at, below[i]), visit)
	}
	return err
}

// open opens a directory, and nothing that has taken its place.
func (e Entry) open() (*os.Root, error) {
	if len(e.Path) > maxPath {
		return nil, fmt.Errorf("open %.100q…: it is nested too deep: %w", e.Path, syscall.ENAMETOOLONG)
	}
	dir, err := e.Dir.OpenRoot(e.Name + "/.") // without the dot, a FIFO would be waited for
	if err != nil {
		if now, _ := e.Dir.Lstat(e.Name); !os.SameFile(e.FileInfo, now) {
			err = e.gone()
		}
		return nil, err
	}
	if now, _ := dir.Stat("."); !os.SameFile(e.FileInfo, now) { // a link was followed
		return nil, errors.Join(e.gone(), dir.Close())
	}
	return dir, nil
}

func (e Entry) gone() error { return &fs.PathError{Op: "open", Path: e.Path, Err: fs.ErrNotExist} }

// files visits the files in a directory and returns the names of the directories in it.
func (e Entry) files(dir *os.Root, visit Visit) (below []string, err error) {
	f, err := dir.Open(".")
	if err != nil {
		return nil, visit(e, err)
	}
	defer f.Close() //nolint:errcheck // only read
	for {
		entries, err := f.ReadDir(readAtOnce)
		for _, d := range entries {
			if d.IsDir() {
				below = append(below, d.Name())
				continue
			}
			info, err := d.Info() // asks nobody: f is from a root
			if err == nil {
				err = visit(Entry{info, dir, d.Name(), path.Join(e.Path, d.Name())}, nil)
			}
			if err != nil {
				return nil, err
			}
		}
		if errors.Is(err, io.EOF) {
			return below, nil
		}
		if err != nil {
			return below, visit(e, err)
		}
	}
}
