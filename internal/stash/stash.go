// Package stash keeps values in a file for the next process. It is for values that can be lost.
//
// A file is the name of its format, numbers and texts, and a CRC-32 of all that. Requests wait while a
// server writes its files for a successor, and gob takes several times as long.
package stash

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"syscall"

	"github.com/tenement-fleet/tenement/internal/durable"
)

const (
	maxSize = 64 << 20
	// A write leaves spare bytes of the disk free. The next process needs them to start.
	spare = 16 << 20
)

// The reasons why a file can't be read.
var (
	ErrFormat  = errors.New("the file has another format")
	ErrDamaged = errors.New("the file is damaged")
)

// File is the place of some values.
type File struct {
	Path string
	// Format must change when the values change their order or meaning.
	Format string
	// Durable makes Write wait for the disk, and keep the former file if it fails.
	Durable bool
}

// Write replaces the file by what put writes. A failure leaves no part of that on the disk.
func (f File) Write(put func(*Writer)) error {
	var fs syscall.Statfs_t
	if syscall.Statfs(filepath.Dir(f.Path), &fs) == nil && fs.Blocks > 0 {
		if free := fs.Bavail * uint64(fs.Bsize); free < maxSize+spare {
			return f.write(put, int(free)-spare, syscall.ENOSPC)
		}
	}
	return f.write(put, maxSize, syscall.EFBIG)
}

// write fails with tooLarge before it exceeds room.
func (f File) write(put func(*Writer), room int, tooLarge error) error {
	write := func(to io.Writer) error {
		w := Writer{to: to, room: room, tooLarge: fmt.Errorf("write %s: %w", f.Path, tooLarge)}
		w.Text(f.Format)
		put(&w)
		w.flush()
		w.buf = binary.BigEndian.AppendUint32(w.buf, w.sum)
		w.flush()
		return w.err
	}
	if f.Durable {
		return durable.Write(f.Path, 0o600, write)
	}
	file, err := os.OpenFile(f.Path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	if err = errors.Join(write(file), file.Close()); err != nil {
		_ = os.Remove(f.Path) // Read refuses a part that stays
	}
	return err
}

// Writer writes values. [File.Write] returns its first error.
type Writer struct {
	to            io.Writer
	buf           []byte
	sum           uint32
	room          int
	err, tooLarge error
}

// Uint writes a number.
func (w *Writer) Uint(n uint64) {
	if w.buf = binary.AppendUvarint(w.buf, n); len(w.buf) > 256<<10 {
		w.flush()
	}
}

// Len writes how many things follow.
func (w *Writer) Len(n int) { w.Uint(uint64(n)) }

// Text writes a string.
func (w *Writer) Text(s string) {
	w.Len(len(s))
	w.buf = append(w.buf, s...)
}

func (w *Writer) flush() {
	if w.room -= len(w.buf); w.err == nil && w.room < 0 {
		w.err = w.tooLarge
	}
	if w.err == nil {
		_, w.err = w.to.Write(w.buf)
	}
	w.sum, w.buf = crc32.Update(w.sum, crc32.IEEETable, w.buf), w.buf[:0]
}

// Read has get read the whole file. The caller must drop what get has read if there is an error. The
// error is [os.ErrNotExist] if there is no file.
func (f File) Read(get func(*Reader)) error {
	if info, err := os.Stat(f.Path); err == nil && info.Size() > maxSize {
		return fmt.Errorf("read %s: %w", f.Path, ErrDamaged)
	}
	content, err := os.ReadFile(f.Path)
	if err != nil {
		return err
	}
	end := len(content) - crc32.Size
	if end < 0 || binary.BigEndian.Uint32(content[end:]) != crc32.ChecksumIEEE(content[:end]) {
		return fmt.Errorf("read %s: %w", f.Path, ErrDamaged)
	}
	r := Reader{rest: content[:end]}
	if r.Text() == f.Format {
		if get(&r); !r.failed && len(r.rest) == 0 {
			return nil
		}
	}
	return fmt.Errorf("read %s: %w", f.Path, ErrFormat)
}

// Reader reads what a [Writer] wrote. After a failure it reads only zeros, and [File.Read] fails.
type Reader struct {
	rest   []byte
	failed bool
}

// Fail refuses the file.
func (r *Reader) Fail() { r.rest, r.failed = nil, true }

// Uint reads a number.
func (r *Reader) Uint() uint64 {
	n, size := binary.Uvarint(r.rest)
	if size <= 0 {
		r.Fail()
		return 0
	}
	r.rest = r.rest[size:]
	return n
}

// Len reads how many things follow. Each takes a byte at least, so the file's size bounds the number.
func (r *Reader) Len() int {
	n := r.Uint()
	if n > uint64(len(r.rest)) {
		r.Fail()
		return 0
	}
	return int(n)
}

// Text reads a string.
func (r *Reader) Text() string {
	n := r.Len()
	s := string(r.rest[:n])
	r.rest = r.rest[n:]
	return s
}
