// Package seed puts files into a data directory, whole or not at all.
package seed

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"

	"golang.org/x/sys/unix"

	"github.com/tenement-fleet/tenement/runtime/archive"
	"github.com/tenement-fleet/tenement/runtime/tree"
)

const (
	// unfinished is the name of a copy until it is on disk.
	unfinished = ".ten-copy"
	// A copy of more than mostSynced files is synced with its whole file system, which is faster then.
	mostSynced = 100
)

// Copy copies a file or directory to a name that does not exist. The user uid gets the copy; 0 leaves
// it ten's.
func Copy(ctx context.Context, from *os.Root, source string, to *os.Root, name string, uid int) (err error) {
	info, err := from.Stat(source)
	if err != nil {
		return err
	}
	if err := to.RemoveAll(unfinished); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, to.RemoveAll(unfinished)) }()
	switch {
	case info.IsDir():
		err = copyDir(ctx, from, source, to)
	case info.Mode().IsRegular():
		err = copyFile(from, source, to, info.Mode().Perm())
	default:
		err = fmt.Errorf("%s is neither a file nor a directory", source)
	}
	if err != nil {
		return err
	}
	if err := errors.Join(finish(to, uid), MakeDirs(to, path.Dir(name), uid)); err != nil {
		return err
	}
	if err := to.Rename(unfinished, name); err != nil {
		return err
	}
	return flush(to, path.Dir(name), unix.Fsync)
}

func copyDir(ctx context.Context, from *os.Root, source string, to *os.Root) error {
	in, err := from.OpenRoot(source)
	if err != nil {
		return err
	}
	defer in.Close() //nolint:errcheck // only read
	if err := to.Mkdir(unfinished, 0o700); err != nil {
		return err
	}
	out, err := to.OpenRoot(unfinished)
	if err != nil {
		return err
	}
	return errors.Join(archive.Copy(ctx, in, out, func() error { return nil }), out.Close())
}

func copyFile(from *os.Root, source string, to *os.Root, mode fs.FileMode) error {
	in, err := from.OpenFile(source, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer in.Close() //nolint:errcheck // only read
	out, err := to.OpenFile(unfinished, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode|0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Close())
}

// finish gives the copy to its user and writes it to disk.
func finish(to *os.Root, uid int) error {
	files := 0
	err := tree.Walk(to, unfinished, func(e tree.Entry, err error) error {
		if err == nil && e.Mode().IsRegular() && e.Mode()&0o200 == 0 { // as all files of a bundle
			err = e.Dir.Chmod(e.Name, e.Mode()|0o200)
		}
		if err == nil && uid != 0 {
			err = e.Dir.Lchown(e.Name, uid, uid)
		}
		if files++; err == nil && files <= mostSynced && e.Mode().Type() != fs.ModeSymlink {
			err = flush(e.Dir, e.Name, unix.Fsync)
		}
		return err
	})
	if err == nil && files > mostSynced {
		return flush(to, ".", unix.Syncfs)
	}
	return err
}

func flush(root *os.Root, name string, how func(fd int) error) error {
	f, err := root.OpenFile(name, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	return errors.Join(how(int(f.Fd())), f.Close())
}

// MakeDirs makes a directory and those above it, for the user uid.
func MakeDirs(root *os.Root, name string, uid int) error {
	err := root.MkdirAll(name, 0o700)
	for ; err == nil && uid != 0 && name != "."; name = path.Dir(name) {
		err = root.Lchown(name, uid, uid)
	}
	return err
}

// Move moves each entry of the directory from into the directory to, and removes from. It replaces
// nothing: an entry that both have stays where it is, and is returned. After an error or a crash,
// another call does the rest.
func Move(ctx context.Context, root *os.Root, from, to string) (left []string, err error) {
	entries, err := fs.ReadDir(root.FS(), from)
	if err != nil {
		return nil, err
	}
	target, err := root.OpenRoot(to)
	if err != nil {
		return nil, err
	}
	defer target.Close() //nolint:errcheck // synced
	for _, e := range entries {
		if _, err := target.Lstat(e.Name()); !errors.Is(err, fs.ErrNotExist) {
			left = append(left, e.Name())
			continue
		}
		source := path.Join(from, e.Name())
		err := root.Rename(source, path.Join(to, e.Name()))
		if errors.Is(err, unix.EXDEV) { // the target has a quota
			err = carry(ctx, root, source, target, e)
		}
		if err != nil {
			return nil, err
		}
	}
	if err := flush(target, ".", unix.Fsync); err != nil || len(left) > 0 {
		return left, err
	}
	return nil, root.Remove(from)
}

// carry moves an entry to another file system. Sockets and pipes hold no data, and are dropped.
func carry(ctx context.Context, root *os.Root, source string, to *os.Root, e fs.DirEntry) (err error) {
	switch e.Type() {
	case 0, fs.ModeDir:
		err = Copy(ctx, root, source, to, e.Name(), 0)
	case fs.ModeSymlink:
		var text string
		if text, err = root.Readlink(source); err == nil {
			err = errors.Join(to.Symlink(text, e.Name()), flush(to, ".", unix.Fsync))
		}
	}
	if err != nil {
		return err
	}
	return root.RemoveAll(source)
}
