// Package archive carries a directory tree from one machine to another as a tar archive.
//
// Neither end trusts its input: programs have made the tree, and another machine the archive.
// Both ends stay inside an [os.Root], wherever links lead. Regular files,
// directories, symbolic links and hard links are carried, with mode, modification time
// and numeric owner; sockets, FIFOs and devices are left out, and refused.
package archive

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"strings"
	"syscall"

	"github.com/tenement-fleet/tenement/runtime/tree"
)

// bufferSize is how much is read and written at once; a run of zeros of this length
// becomes a hole.
const bufferSize = 64 << 10

// inode identifies a file that has more than one name.
type inode struct{ dev, ino uint64 }

// writer goes through a tree.
type writer struct {
	ctx   context.Context                       //nolint:containedctx // of the one call that the writer lives for
	put   func(h *tar.Header, f *os.File) error // takes an entry; f is nil unless it has contents
	names map[inode]*names                      // of files that have several, until all have come
}

// names is what is known of the names of a file.
type names struct {
	first string
	left  uint64 // how many are still to come, if all are in the tree
}

// Write writes the tree below root as an archive. Nobody may change the tree meanwhile:
// that is an error, as far as it is noticed.
func Write(ctx context.Context, w io.Writer, root *os.Root) error {
	out := tarWriter{ctx, tar.NewWriter(w), make([]byte, bufferSize)}
	a := writer{ctx: ctx, put: out.put, names: make(map[inode]*names)}
	err := tree.WalkData(root, a.add)
	if err == nil {
		err = out.Close()
	}
	if err != nil {
		return fmt.Errorf("write archive: %w", err)
	}
	return nil
}

func (a *writer) add(e tree.Entry, err error) error {
	if err != nil {
		return err
	}
	if a.ctx.Err() != nil {
		return context.Cause(a.ctx)
	}
	var target string
	switch e.Mode().Type() {
	case 0, fs.ModeDir:
	case fs.ModeSymlink:
		if target, err = e.Dir.Readlink(e.Name); err != nil {
			return err
		}
	default: // means something only where it was made
		return nil
	}
	h, err := tar.FileInfoHeader(e.FileInfo, target)
	if err != nil {
		return err
	}
	h.Name, h.Format = e.Path, tar.FormatPAX // for names of any length, and all of the time
	h.Uname, h.Gname = "", ""
	h.AccessTime, h.ChangeTime = h.ModTime, h.ModTime
	if !e.Mode().IsRegular() {
		return a.put(h, nil)
	}
	if first, ok := a.firstName(e); ok {
		h.Typeflag, h.Linkname, h.Size = tar.TypeLink, first, 0
		return a.put(h, nil)
	}
	return a.addFile(h, e)
}

// firstName returns the name under which the same file is in the archive already.
func (a *writer) firstName(e tree.Entry) (string, bool) {
	st, ok := e.Sys().(*syscall.Stat_t)
	if !ok || st.Nlink < 2 {
		return "", false
	}
	id := inode{uint64(st.Dev), st.Ino} //nolint:unconvert,gosec // its type depends on the system
	known, ok := a.names[id]
	if !ok {
		a.names[id] = &names{first: e.Path, left: uint64(st.Nlink) - 1} //nolint:unconvert,gosec // likewise
		return "", false
	}
	if known.left--; known.left == 0 {
		delete(a.names, id)
	}
	return known.first, true
}

func (a *writer) addFile(h *tar.Header, e tree.Entry) error {
	f, err := e.Dir.OpenFile(e.Name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer f.Close() //nolint:errcheck // only read
	now, err := f.Stat()
	if err != nil {
		return err
	}
	if !os.SameFile(e.FileInfo, now) || now.Size() != e.Size() {
		return fmt.Errorf("read %s: it changes", h.Name)
	}
	return a.put(h, f)
}

// tarWriter writes entries as tar.
type tarWriter struct {
	ctx context.Context //nolint:containedctx // see writer
	*tar.Writer
	buf []byte
}

func (t *tarWriter) put(h *tar.Header, f *os.File) error {
	if err := t.WriteHeader(h); err != nil || f == nil {
		return err
	}
	for left := h.Size; left > 0; {
		if t.ctx.Err() != nil {
			return context.Cause(t.ctx)
		}
		n, err := f.Read(t.buf[:min(left, int64(len(t.buf)))])
		if n > 0 {
			left -= int64(n)
			if _, err := t.Write(t.buf[:n]); err != nil {
				return err
			}
		}
		if err != nil && left > 0 {
			return fmt.Errorf("read %s: it changes: %w", h.Name, err)
		}
	}
	return nil
}

// Extract makes the tree of an archive below root, which should be empty: what exists is
// not replaced. room is called again and again while data comes in; its error ends the
// extraction. r is read to its end. After an error some of the tree may be there.
func Extract(ctx context.Context, r io.Reader, root *os.Root, room func() error) error {
	x := newReader(ctx, root)
	x.room = room
	if err := x.extract(tar.NewReader(r)); err != nil {
		return fmt.Errorf("extract archive: %w", err)
	}
	if n, err := io.Copy(io.Discard, io.LimitReader(r, maxPadding)); err != nil || n == maxPadding {
		return fmt.Errorf("extract archive: it does not end where it should: %w", errors.Join(err, tar.ErrHeader))
	}
	return nil
}

const (
	// maxPadding is what may come after the end of an archive.
	maxPadding = 1 << 20
	// roomEvery is how much comes in, in bytes, before it is asked for room again; an
	// entry counts entryCost on top of what it contains.
	roomEvery = 8 << 20
	entryCost = 4 << 10
)

// reader extracts one archive.
type reader struct {
	ctx   context.Context //nolint:containedctx // of the one call that the reader lives for
	root  *os.Root
	room  func() error
	chown bool
	buf   []byte
	// clone gives a file the contents of another; nil for an archive.
	clone func(to, from *os.File, size int64) error
	since int64 // bytes since room was asked for last
	// branch is the directories that hold the present entry, from the root down. An archive has one
	// directory after the other: so one is complete when an entry comes that it does not hold.
	branch []dir
}

func newReader(ctx context.Context, root *os.Root) *reader {
	return &reader{ctx: ctx, root: root, chown: os.Geteuid() == 0, buf: make([]byte, bufferSize), branch: []dir{{root: root}}}
}

func (x *reader) extract(in *tar.Reader) error {
	defer x.close()
	for {
		if err := x.take(entryCost); err != nil {
			return err
		}
		h, err := in.Next()
		if err == io.EOF {
			break
		}
		if err != nil {
			return err
		}
		if err := x.entry(h, in); err != nil {
			return fmt.Errorf("%q: %w", h.Name, err)
		}
	}
	return x.finish()
}

// take counts what comes in.
func (x *reader) take(n int64) error {
	if x.ctx.Err() != nil {
		return context.Cause(x.ctx)
	}
	if x.since += n; x.since < roomEvery || x.room == nil {
		return nil
	}
	x.since = 0
	return x.room()
}

var errRefused = errors.New("refused")

// local returns the name of a file inside the tree in its simplest form.
func local(name string) (string, error) {
	clean := path.Clean(name)
	if name == "" || strings.ContainsRune(name, 0) || path.IsAbs(name) || clean == ".." || strings.HasPrefix(clean, "../") {
		return "", fmt.Errorf("%w: a name that leads out of the tree", errRefused)
	}
	return clean, nil
}

func (x *reader) entry(h *tar.Header, in io.Reader) (err error) {
	if h.Name, err = local(h.Name); err != nil {
		return err
	}
	if h.Name == "." && h.Typeflag == tar.TypeDir {
		x.branch[0].header = h
		return nil
	}
	root, name, err := x.reach(h.Name)
	if err != nil {
		return err
	}
	switch h.Typeflag {
	case tar.TypeDir:
		err = root.Mkdir(name, 0o700)
		if err == nil {
			x.branch = append(x.branch, dir{header: h, name: name})
		}
		return err
	case tar.TypeReg:
		return x.file(root, name, h, in)
	case tar.TypeSymlink:
		if err := root.Symlink(h.Linkname, name); err != nil || !x.chown {
			return err
		}
		return root.Lchown(name, h.Uid, h.Gid)
	case tar.TypeLink:
		first, err := local(h.Linkname)
		if err != nil {
			return err
		}
		return x.root.Link(first, h.Name)
	default:
		return fmt.Errorf("%w: an entry of type %q", errRefused, h.Typeflag)
	}
}

func (x *reader) file(root *os.Root, name string, h *tar.Header, in io.Reader) error {
	for key := range h.PAXRecords {
		if strings.HasPrefix(key, "GNU.sparse.") { // few bytes could stand for any number of zeros
			return fmt.Errorf("%w: a sparse entry", errRefused)
		}
	}
	f, err := root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	if from, ok := in.(*os.File); ok && x.clone != nil {
		err = x.clone(f, from, h.Size)
	} else {
		err = x.fill(f, h.Size, in)
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	return x.attributes(root, name, h)
}

// fill writes what is in the entry, and leaves holes where there are zeros only.
func (x *reader) fill(f *os.File, size int64, in io.Reader) error {
	var at int64
	file, _ := in.(*os.File)
	for at < size {
		if file != nil { // what a program has never written need not be read
			data, err := file.Seek(at, seekData)
			if errors.Is(err, syscall.ENXIO) {
				break
			}
			if err == nil {
				at = data
			}
		}
		buf := x.buf[:min(int64(len(x.buf)), size-at)]
		if _, err := io.ReadFull(in, buf); err != nil {
			return fmt.Errorf("read contents: %w", err)
		}
		if !bytes.Equal(buf, zeros[:len(buf)]) {
			if _, err := f.WriteAt(buf, at); err != nil {
				return err
			}
			if err := x.take(int64(len(buf))); err != nil {
				return err
			}
		} else if x.ctx.Err() != nil {
			return context.Cause(x.ctx)
		}
		at += int64(len(buf))
	}
	return f.Truncate(size)
}

// seekData is SEEK_DATA of lseek(2): the next part of a file that is no hole.
const seekData = 3

var zeros [bufferSize]byte

// attributes gives a file or a directory its owner, mode and time. A file does not keep
// the bits that would lend its owner's rights to whoever runs it.
func (x *reader) attributes(root *os.Root, name string, h *tar.Header) error {
	if x.chown {
		if err := root.Lchown(name, h.Uid, h.Gid); err != nil {
			return err
		}
	}
	keep := fs.ModePerm | fs.ModeSticky
	if h.Typeflag == tar.TypeDir {
		keep |= fs.ModeSetgid
	}
	if err := root.Chmod(name, h.FileInfo().Mode()&keep); err != nil {
		return err
	}
	return root.Chtimes(name, h.ModTime, h.ModTime)
}
