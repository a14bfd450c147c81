package image

import (
	"archive/tar"
	"cmp"
	"fmt"
	"io"
	"math"
	"path"
	"strings"

	"github.com/tenement-fleet/tenement/runtime/bundle"
)

const (
	whiteoutPrefix = ".wh."
	opaqueMarker   = ".wh..wh..opq"
	// maxLinks is how many links Linux follows in one path.
	maxLinks = 40
	// maxSteps bounds the work of links and whiteouts, of which few bytes can cause much.
	maxSteps = 64 * bundle.MaxEntries
	// maxPath leaves room for the directory of the architecture.
	maxPath = bundle.MaxPath - 32
)

// node is a name in the tree.
type node struct {
	file     *bundle.ImageFile // nil for a device or a pipe; hard links share it
	children map[string]*node  // nil unless it is a directory
	parent   *node
	length   int // of its path
	owner    int
	layer    int // the last one that has written it, or below it
}

func (n *node) target() string {
	if n.file == nil {
		return ""
	}
	return n.file.Target
}

// tree is the file system that the layers so far make.
type tree struct {
	root  *node
	spool *spool
	layer int
	steps int
}

func newTree(s *spool) *tree {
	root := &node{file: &bundle.ImageFile{Mode: 0o755}, children: map[string]*node{}}
	root.parent = root
	return &tree{root: root, spool: s}
}

// add applies one entry of a layer.
func (t *tree) add(h *tar.Header, content io.Reader) error {
	t.spool.allowance += headerRoom
	err := t.count()
	if err == nil && max(len(h.Name), len(h.Linkname)) > maxPath {
		err = errLongPath
	}
	if err == nil && h.Typeflag != tar.TypeXGlobalHeader {
		err = t.apply(h, content)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", shown(h.Name), err)
	}
	return nil
}

var errLongPath = tooLarge("a path or a link's target has at most %d bytes", maxPath)

func (t *tree) count() error {
	if t.spool.headers++; t.spool.headers > maxHeaders {
		return tooLarge("the layers have more than %d entries", maxHeaders)
	}
	return nil
}

func (t *tree) apply(h *tar.Header, content io.Reader) error {
	dirName, name := path.Split(path.Clean("/" + h.Name))
	if strings.Contains(dirName, "/"+whiteoutPrefix) { // the bookkeeping of AUFS
		return nil
	}
	hidden, whiteout := strings.CutPrefix(name, whiteoutPrefix)
	dir, err := t.walk(dirName, true, !whiteout || name == opaqueMarker)
	switch {
	case err != nil || dir == nil:
		return err
	case name == opaqueMarker:
		return t.hideBelow(dir)
	case whiteout:
		return t.hide(dir, hidden)
	}
	n := &node{file: &bundle.ImageFile{Mode: h.Mode, Modified: h.ModTime.Unix()}}
	switch have := dir.children[name]; {
	case name == "" && h.Typeflag != tar.TypeDir:
		return invalid("the root must be a directory")
	case name == "":
		dir.file = n.file
		return nil
	case h.Typeflag == tar.TypeDir && have != nil && have.children != nil:
		have.file, n = n.file, have
	default:
		if err := t.fill(n, h, content); err != nil {
			return err
		}
	}
	if n.owner = 0; h.Uid > 0 && h.Uid < math.MaxInt32 {
		n.owner = h.Uid
	}
	return t.put(dir, name, n)
}

// fill makes a new node what its header says.
func (t *tree) fill(n *node, h *tar.Header, content io.Reader) error {
	switch h.Typeflag {
	case tar.TypeDir:
		n.children = map[string]*node{}
	case tar.TypeReg, tar.TypeGNUSparse, tar.TypeCont:
		n.file.Size = h.Size
		return t.spool.add(n.file, content)
	case tar.TypeSymlink:
		// The strings of a PAX header share its whole block, of up to 1 MiB.
		if n.file.Target = strings.Clone(h.Linkname); h.Linkname == "" {
			return invalid("the link has no target")
		}
	case tar.TypeLink:
		to, err := t.find(path.Clean("/"+h.Linkname), false)
		if to == nil || to.children != nil {
			return cmp.Or(err, invalid("the hard link leads to %s, which is no file of the image", shown(h.Linkname)))
		}
		n.file = to.file
	default:
		n.file = nil
	}
	return nil
}

func (t *tree) put(dir *node, name string, n *node) error {
	if n.parent, n.layer, n.length = dir, t.layer, dir.length+1+len(name); n.length > maxPath {
		return errLongPath
	}
	dir.children[strings.Clone(name)] = n // else the name keeps its whole path in memory
	for ; dir.layer != t.layer; dir = dir.parent {
		dir.layer = t.layer
	}
	return nil
}

func (t *tree) step() error {
	if t.steps++; t.steps > maxSteps {
		return tooLarge("its links and whiteouts take too long to follow")
	}
	return nil
}

// hide removes what the layers below have at a name.
func (t *tree) hide(dir *node, name string) error {
	switch n := dir.children[name]; {
	case n == nil:
	case n.layer == t.layer:
		return t.hideBelow(n)
	default:
		delete(dir.children, name)
	}
	return nil
}

func (t *tree) hideBelow(dir *node) error {
	for name := range dir.children {
		if err := cmp.Or(t.step(), t.hide(dir, name)); err != nil {
			return err
		}
	}
	return nil
}

// find returns the node at a path; nil if there is none.
func (t *tree) find(name string, followLast bool) (*node, error) {
	return t.walk(name, followLast, false)
}

// walk resolves a path as a program in the image would: links and ".." never leave the root. With
// create it makes the directories that are missing.
func (t *tree) walk(rest string, followLast, create bool) (*node, error) {
	at := t.root
	for links := 0; rest != ""; {
		if err := t.step(); err != nil {
			return nil, err
		}
		var name string
		name, rest, _ = strings.Cut(rest, "/")
		switch n := at.children[name]; {
		case name == "" || name == ".":
		case name == "..":
			at = at.parent
		case n != nil && n.target() != "" && (followLast || rest != ""):
			if links++; links > maxLinks {
				return nil, invalid("its path leads through more than %d links", maxLinks)
			}
			if rest = n.target() + "/" + rest; path.IsAbs(rest) {
				at = t.root
			}
		case n != nil && (n.children != nil || !create):
			at = n
		case !create:
			return nil, nil
		default:
			n = &node{file: &bundle.ImageFile{Mode: 0o755}, children: map[string]*node{}}
			if err := cmp.Or(t.count(), t.put(at, name, n)); err != nil {
				return nil, err
			}
			at = n
		}
	}
	return at, nil
}

// export returns the files of a node, without devices and pipes.
func (n *node) export() *bundle.ImageFile {
	if n.children == nil {
		return n.file
	}
	n.file.Entries = make(map[string]*bundle.ImageFile, len(n.children))
	for name, child := range n.children {
		if f := child.export(); f != nil {
			n.file.Entries[name] = f
		}
	}
	return n.file
}
