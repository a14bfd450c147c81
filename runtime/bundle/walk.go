package bundle

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/tenement-fleet/tenement/api"
)

// found is an entry as the walk saw it.
type found struct {
	entry
	stamp    stamp
	children []found
	offset   int64 // of the content of an image's file
}

// stamp changes whenever a file's content does. Systems without inodes leave the last two zero.
type stamp struct{ modified, changed, inode int64 }

// walker lists a directory tree, several directories at once. It follows no links.
type walker struct {
	root  *os.Root
	all   bool
	rules rules
	group *errgroup.Group

	mu      sync.Mutex
	totals  totals
	leftOut []Secret
}

// walk returns the entries in the order of the listing.
func (w *walker) walk(ctx context.Context) ([]*found, error) {
	w.group, ctx = errgroup.WithContext(ctx)
	w.group.SetLimit(workers())
	var top found
	w.group.Go(func() error { return w.descend(ctx, &top) })
	if err := w.group.Wait(); err != nil {
		return nil, err
	}
	slices.SortFunc(w.leftOut, func(a, b Secret) int { return strings.Compare(a.Path, b.Path) })
	return top.flatten(make([]*found, 0, w.totals.entries)), nil
}

func (f *found) flatten(list []*found) []*found {
	for i := range f.children {
		if child := &f.children[i]; child.kind != 0 {
			list = child.flatten(append(list, child))
		}
	}
	return list
}

func (w *walker) descend(ctx context.Context, dir *found) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := w.list(dir); err != nil {
		return err
	}
	for i := range dir.children {
		child := &dir.children[i]
		if child.kind != kindDir || w.group.TryGo(func() error { return w.descend(ctx, child) }) {
			continue
		}
		if err := w.descend(ctx, child); err != nil {
			return err
		}
	}
	return nil
}

// list fills in a directory's children. It clears the kind of a directory that stays out.
func (w *walker) list(dir *found) error {
	prefix := strings.TrimPrefix(dir.path+"/", "/")
	children, err := readDir(w.root, prefix)
	if err != nil {
		return err
	}
	if !w.all && w.isDataDir(prefix, children) {
		if prefix == "" {
			return api.Errorf(api.CodeInvalid, "it is a server's data directory, which holds the cluster's secret")
		}
		w.leaveOut(dir.path, "a server's data directory")
		dir.kind = 0
		return nil
	}
	dir.children = slices.DeleteFunc(children, func(f found) bool { return f.kind == 0 || !w.all && w.ignores(&f) })
	slices.SortFunc(dir.children, func(a, b found) int { return strings.Compare(a.path, b.path) })
	w.mu.Lock()
	defer w.mu.Unlock()
	for i := range dir.children {
		f := &dir.children[i]
		if f.kind == kindLink {
			if f.target, err = w.root.Readlink(f.path); err != nil {
				return err
			}
			f.target = filepath.ToSlash(f.target)
		}
		if err := w.totals.add(&f.entry); err != nil {
			return err
		}
	}
	return nil
}

// readDir describes the files of a directory. Sockets, pipes and devices get no kind.
func readDir(root *os.Root, prefix string) ([]found, error) {
	dir, err := root.Open(prefix + ".") // without the dot, Open would wait for a pipe of that name
	if err != nil {
		return nil, err
	}
	defer dir.Close() //nolint:errcheck // only read
	infos, err := dir.Readdir(MaxEntries + 1)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if len(infos) > MaxEntries {
		return nil, api.Errorf(api.CodeTooLarge, "directory %q has more than the %d files that a bundle may have", prefix, MaxEntries)
	}
	files := make([]found, len(infos))
	for i, info := range infos {
		f := &files[i]
		f.path = prefix + info.Name()
		switch mode := info.Mode(); {
		case mode.IsDir():
			f.kind = kindDir
		case mode&fs.ModeSymlink != 0:
			f.kind = kindLink
		case mode&(fs.ModeSocket|fs.ModeNamedPipe|fs.ModeDevice) == 0: // Windows calls files in a cloud folder irregular
			f.kind, f.size, f.stamp = kindFile, info.Size(), stampOf(info)
			if mode&0o100 != 0 {
				f.kind = kindProgram
			}
		}
	}
	return files, nil
}

func (w *walker) isDataDir(prefix string, children []found) bool {
	if !slices.ContainsFunc(children, func(f found) bool { return f.kind == kindDir && f.path[len(prefix):] == ".ten" }) {
		return false
	}
	_, err := w.root.Lstat(prefix + ".ten/node.json")
	return !errors.Is(err, fs.ErrNotExist) // a server that runs as root lets nobody look
}

func (w *walker) ignores(f *found) bool {
	if _, name := splitPath(f.path); name == ".git" || w.rules.ignore(f.path, f.kind == kindDir) {
		return true
	}
	if f.path != "tenement.toml" || !f.isFile() || w.rules.approve(f.path) {
		return false
	}
	text, _ := w.root.ReadFile(f.path) // an unreadable file fails later
	secret := bytes.Contains(text, []byte("secret_env"))
	if secret {
		w.leaveOut(f.path, "a configuration with secret_env")
	}
	return secret
}

func (w *walker) leaveOut(path, why string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.leftOut = append(w.leftOut, Secret{path, why})
}
