// Package contents looks at all files of a data directory, which a hostile program may be changing.
package contents

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tenement-fleet/tenement/runtime/tree"
)

// Requests wait for these functions, so their work is bounded.
const (
	mostBytes  = 64 << 20
	mostFiles  = 5000
	mostSynced = 100 // more files are synced with their whole file system
)

var errTooMuch = errors.New("too many or too large files")

// Sum returns a digest of all names, modes, link targets and contents; "" if there is too much or
// something can't be read. Sockets and pipes hold no data and don't count.
func Sum(root *os.Root) string {
	var lines []string
	left, seen := int64(mostBytes), 0
	err := tree.Walk(root, ".", func(e tree.Entry, err error) error {
		if seen++; err != nil || seen > mostFiles || e.Size() > left {
			return errTooMuch
		}
		content := ""
		switch e.Mode().Type() {
		case fs.ModeDir:
		case fs.ModeSymlink:
			content, err = e.Dir.Readlink(e.Name)
		case 0:
			left -= e.Size()
			content, err = sumFile(e)
		default:
			return nil
		}
		lines = append(lines, fmt.Sprintf("%q %s %q", e.Path, e.Mode(), content))
		return err
	})
	if err != nil {
		return ""
	}
	slices.Sort(lines)
	return fmt.Sprintf("%x", sha256.Sum256([]byte(strings.Join(lines, "\n"))))
}

func sumFile(e tree.Entry) (string, error) {
	f, err := Open(e.Dir, e.Name)
	if err != nil {
		return "", err
	}
	h := sha256.New()
	_, err = io.Copy(h, io.NewSectionReader(f, 0, e.Size())) // fails for a FIFO, where Read could wait
	return string(h.Sum(nil)), errors.Join(err, f.Close())
}

// Open opens a file to read. It does not wait for a FIFO.
func Open(root *os.Root, name string) (*os.File, error) {
	return root.OpenFile(name, os.O_RDONLY|unix.O_NONBLOCK, 0)
}

// Sync puts everything below root on disk.
func Sync(root *os.Root) error {
	seen := 0
	err := tree.Walk(root, ".", func(e tree.Entry, err error) error {
		if seen++; err != nil || seen > mostSynced {
			return errTooMuch
		}
		if !e.IsDir() && !e.Mode().IsRegular() {
			return nil
		}
		f, err := Open(e.Dir, e.Name)
		if err != nil {
			return errTooMuch
		}
		return errors.Join(f.Sync(), f.Close())
	})
	if !errors.Is(err, errTooMuch) {
		return err
	}
	f, err := root.Open(".")
	if err != nil {
		return err
	}
	return errors.Join(unix.Syncfs(int(f.Fd())), f.Close())
}

// Remove removes a tree, read-only directories included. Go's module cache has such directories.
func Remove(root *os.Root, name string) error {
	if root.RemoveAll(name) == nil {
		return nil
	}
	_ = tree.Walk(root, name, func(e tree.Entry, err error) error { // RemoveAll reports what is left
		if err == nil && e.IsDir() {
			_ = e.Dir.Chmod(e.Name, 0o700)
		}
		return nil
	})
	return root.RemoveAll(name)
}
