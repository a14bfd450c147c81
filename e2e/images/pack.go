//go:build linux

package images

import (
	"archive/tar"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"syscall"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/klauspost/compress/gzip"
)

// pack writes the upper directory of an overlay as a compressed layer into blobs.
func (l *layer) pack(tree, blobs string) error {
	f, err := os.Create(tree + ".tar.gz")
	if err != nil {
		return err
	}
	packed, plain := sha256.New(), sha256.New()
	zip, _ := gzip.NewWriterLevel(io.MultiWriter(f, packed), gzip.BestSpeed) // the level is valid
	a := archive{Writer: tar.NewWriter(io.MultiWriter(zip, plain)), tree: tree, first: map[uint64]string{}}
	err = errors.Join(fs.WalkDir(os.DirFS(tree), ".", a.add), a.Close(), zip.Close())
	size, seekErr := f.Seek(0, io.SeekCurrent)
	if err := errors.Join(err, seekErr, f.Close()); err != nil {
		return err
	}
	l.Size = size
	l.Digest = v1.Hash{Algorithm: "sha256", Hex: hex.EncodeToString(packed.Sum(nil))}
	l.DiffID = v1.Hash{Algorithm: "sha256", Hex: hex.EncodeToString(plain.Sum(nil))}
	return os.Rename(f.Name(), filepath.Join(blobs, l.Digest.Hex))
}

type archive struct {
	*tar.Writer
	tree  string
	first map[uint64]string // the first name of each inode
}

// add writes an entry. An overlay marks what is deleted by a device or an attribute, a layer by a name.
func (a archive) add(name string, entry fs.DirEntry, err error) error {
	if err != nil || name == "." {
		return err
	}
	file := filepath.Join(a.tree, name)
	info, err := entry.Info()
	if err != nil {
		return err
	}
	if info.Mode()&fs.ModeCharDevice != 0 {
		return a.WriteHeader(&tar.Header{Name: path.Join(path.Dir(name), ".wh."+entry.Name())})
	}
	target, _ := os.Readlink(file) // empty for what is no link
	h, err := tar.FileInfoHeader(info, target)
	if err != nil {
		return err
	}
	h.Name, h.Uname, h.Gname = name, "", ""
	inode := info.Sys().(*syscall.Stat_t).Ino
	switch {
	case info.IsDir():
		h.Name += "/"
		if _, err := syscall.Getxattr(file, "trusted.overlay.opaque", nil); err == nil {
			return errors.Join(a.WriteHeader(h), a.WriteHeader(&tar.Header{Name: h.Name + ".wh..wh..opq"}))
		}
	case a.first[inode] != "":
		h.Typeflag, h.Linkname, h.Size = tar.TypeLink, a.first[inode], 0
	case info.Mode().IsRegular():
		a.first[inode] = name
	}
	if err := a.WriteHeader(h); err != nil || h.Size == 0 {
		return err
	}
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	_, err = io.Copy(a, f)
	return errors.Join(err, f.Close())
}
