package archive

import (
	"archive/tar"
	"os"
	"strings"
)

// dir is a directory of the branch that is being extracted.
type dir struct {
	header *tar.Header // nil for a root that the archive says nothing of
	name   string      // in the one before
	root   *os.Root    // nil until something comes that it holds
}

func (d *dir) holds(name string) bool {
	return len(name) > len(d.header.Name) && name[len(d.header.Name)] == '/' && strings.HasPrefix(name, d.header.Name)
}

// reach returns the innermost directory of the branch that holds a file, and the file's name in
// it, so that a file deep down costs no more than another. Directories that don't hold it are
// complete.
func (x *reader) reach(name string) (*os.Root, string, error) {
	last := len(x.branch) - 1
	for ; last > 0 && !x.branch[last].holds(name); last-- {
		if err := x.leave(); err != nil {
			return nil, "", err
		}
	}
	if last == 0 {
		return x.root, name, nil
	}
	d := &x.branch[last]
	if d.root == nil {
		var err error
		if d.root, err = x.branch[last-1].root.OpenRoot(d.name); err != nil {
			return nil, "", err
		}
	}
	return d.root, name[len(d.header.Name)+1:], nil
}

// leave gives the last directory its attributes: they may forbid to make anything more in it.
func (x *reader) leave() error {
	last := len(x.branch) - 1
	d := x.branch[last]
	x.branch = x.branch[:last]
	if d.root != nil {
		_ = d.root.Close() // nothing is written through it
	}
	return x.attributes(x.branch[last-1].root, d.name, d.header)
}

// finish completes what is left of the branch.
func (x *reader) finish() error {
	for len(x.branch) > 1 {
		if err := x.leave(); err != nil {
			return err
		}
	}
	if h := x.branch[0].header; h != nil {
		return x.attributes(x.root, ".", h)
	}
	return nil
}

// close lets go of the branch, complete or not.
func (x *reader) close() {
	for _, d := range x.branch[1:] {
		if d.root != nil {
			_ = d.root.Close() // likewise
		}
	}
	x.branch = x.branch[:1]
}
