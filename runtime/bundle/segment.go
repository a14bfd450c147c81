package bundle

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"runtime"
	"syscall"

	chunkers "github.com/PlakarKorp/go-cdc-chunkers"
	_ "github.com/PlakarKorp/go-cdc-chunkers/chunkers/fastcdc" // registers the algorithm

	"github.com/tenement-fleet/tenement/runtime/chunks"
)

// ErrChanged says that a file changed while its directory was scanned or pushed.
var ErrChanged = errors.New("it changed meanwhile: try again, or leave it out with " + IgnoreFile)

const (
	segmentSize  = 1 << 20   // the average
	fileWeight   = 2 << 10   // opening a file takes as long as reading this much
	contentChunk = 256 << 10 // the average
	indexChunk   = 32 << 10  // the average, in the listing and the table of contents
)

// segment is a run of files that is cut into chunks as one stream. A changed file makes the scan read
// only its segment.
type segment struct {
	files []*found
	key   chunks.ID // in the cache
	summary
}

// summary is what reading a segment yields. The cache stores it.
type summary struct {
	Files   []byte // the kind and the sum of each file
	Pieces  []byte // the segment's rows in the table of contents
	Secrets []Secret
}

// segmentsOf groups the files. Only a file's own path and size decide whether a segment starts there,
// so a change moves no other boundary.
func segmentsOf(entries []*found) (all []*segment) {
	for _, f := range entries {
		if !f.isFile() {
			continue
		}
		if len(all) == 0 || int64(crc32.ChecksumIEEE([]byte(f.path))%segmentSize) < f.size+fileWeight {
			all = append(all, &segment{})
		}
		last := all[len(all)-1]
		last.files = append(last.files, f)
	}
	return all
}

// setKey hashes all that the walk knows of the files. It returns the time of the latest change.
func (s *segment) setKey() (latest int64) {
	sum := sha256.New()
	var row []byte
	for _, f := range s.files {
		row = append(append(row[:0], f.path...), 0, byte(f.kind))
		for _, n := range [...]int64{f.size, f.stamp.modified, f.stamp.changed, f.stamp.inode} {
			row = binary.BigEndian.AppendUint64(row, uint64(n))
		}
		sum.Write(row)
		latest = max(latest, f.stamp.modified, f.stamp.changed)
	}
	s.key = chunks.ID(sum.Sum(nil))
	return latest
}

// cut splits a stream where its content says so. The bytes are valid until each returns.
func cut(r io.Reader, average int, each func([]byte)) error {
	c, err := chunkers.NewChunker("fastcdc-v1.0.0", r, &chunkers.ChunkerOpts{MinSize: average / 4, NormalSize: average, MaxSize: average * 4})
	if err != nil {
		return err
	}
	return c.Split(func(_, _ uint, content []byte) error {
		if len(content) > 0 {
			each(content)
		}
		return nil
	})
}

// read makes the summary from the files.
func (s *segment) read(ctx context.Context, root *os.Root) error {
	r, w := io.Pipe()
	done := make(chan error)
	go func() {
		err := cut(r, contentChunk, func(content []byte) { s.Pieces = pieceOf(content).appendTo(s.Pieces) })
		done <- errors.Join(err, r.Close())
	}()
	var err error
	buffer := make([]byte, 128<<10)
	for i := 0; i < len(s.files) && err == nil; i++ {
		err = s.readFile(ctx, root, s.files[i], w, buffer)
	}
	_ = w.Close() // never fails
	return errors.Join(err, <-done)
}

func (s *segment) readFile(ctx context.Context, root *os.Root, f *found, w io.Writer, buffer []byte) error {
	file, err := openFile(root, f)
	if err != nil {
		return err
	}
	defer file.Close() //nolint:errcheck // only read
	sum, fileKind := sha256.New(), f.kind
	for at := int64(0); at < f.size; at += int64(len(buffer)) {
		part := buffer[:min(f.size-at, int64(len(buffer)))]
		if _, err := file.ReadAt(part, at); err != nil || ctx.Err() != nil {
			return readError(f, cmp.Or(err, ctx.Err()))
		}
		if at == 0 {
			if why := suspect(f.path, part[:min(len(part), headSize)]); why != "" {
				s.Secrets = append(s.Secrets, Secret{f.path, why})
			}
			if runtime.GOOS == "windows" && (bytes.HasPrefix(part, []byte("#!")) || bytes.HasPrefix(part, []byte("\x7fELF"))) {
				fileKind = kindProgram // Windows has no executable bit
			}
		}
		sum.Write(part)
		if _, err := w.Write(part); err != nil {
			return err
		}
	}
	if info, err := file.Stat(); err != nil || info.Size() != f.size {
		return readError(f, cmp.Or(err, ErrChanged))
	}
	s.Files = sum.Sum(append(s.Files, byte(fileKind)))
	return nil
}

// openFile does not wait for a pipe that has taken the file's place.
func openFile(root *os.Root, f *found) (*os.File, error) {
	file, err := root.OpenFile(f.path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, readError(f, err)
	}
	return file, nil
}

func readError(f *found, err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, os.ErrNotExist) {
		err = ErrChanged
	} else if e, ok := errors.AsType[*os.PathError](err); ok {
		err = e.Err
	}
	return fmt.Errorf("read %q: %w", f.path, err)
}

// packAt reads a piece of the segment's stream again, and compresses it.
func (s *segment) packAt(root *os.Root, offset int64, p piece) (chunks.Chunk, error) {
	content := make([]byte, p.size)
	var blamed *found // the file that has changed, if the content has
	for i, rest := 0, content; len(rest) > 0; i++ {
		f := s.files[i]
		if offset >= f.size {
			offset -= f.size
			continue
		}
		file, err := openFile(root, f)
		if err != nil {
			return chunks.Chunk{}, err
		}
		n, err := file.ReadAt(rest[:min(int64(len(rest)), f.size-offset)], offset)
		if info, err := file.Stat(); blamed == nil || err == nil && stampOf(info) != f.stamp {
			blamed = f
		}
		if err = errors.Join(err, file.Close()); err != nil {
			return chunks.Chunk{}, readError(f, err)
		}
		rest, offset = rest[n:], 0
	}
	c := chunks.Pack(content)
	if c.ID != p.id {
		return c, readError(blamed, ErrChanged)
	}
	return c, nil
}
