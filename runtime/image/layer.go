package image

import (
	"archive/tar"
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"os"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/bundle"
	"github.com/tenement-fleet/tenement/runtime/chunks"
)

// The limits of one image. They also count what later layers remove.
const (
	maxContents = int64(bundle.MaxSize)
	maxHeaders  = 2 * bundle.MaxEntries
	// maxOverhead bounds the bytes that are no file's content: headers, padding, and what follows a tar.
	maxOverhead = 64 << 20
	// headerRoom is what each entry adds to maxOverhead.
	headerRoom = 8 << 10
	// maxWindow bounds the memory of zstd. Its own tool refuses more unless told otherwise.
	maxWindow = 128 << 20
)

func tooLarge(format string, args ...any) error { return api.Errorf(api.CodeTooLarge, format, args...) }

// layer is a tar, compressed or not.
type layer struct {
	size   int64
	digest v1.Hash // zero if only that of the tar is known
	open   func(context.Context) (io.ReadCloser, error)
}

// apply lays the layer over a tree. Its errors leave the tree unusable.
func (l *layer) apply(ctx context.Context, t *tree, tarDigest v1.Hash) error {
	if l.size > maxContents {
		return tooLarge("it has %d bytes, and an image holds at most %s", l.size, bundle.MaxSize)
	}
	body, err := l.open(ctx)
	if err != nil {
		return err
	}
	defer body.Close() //nolint:errcheck // only read
	packed := io.LimitReader(body, l.size)
	if l.digest != (v1.Hash{}) {
		packed = checked(packed, l.digest)
	}
	plain, err := decompressed(packed)
	if err != nil {
		return err
	}
	defer plain.Close() //nolint:errcheck // only read
	stream := &metered{ctx: ctx, from: checked(plain, tarDigest), left: &t.spool.allowance}
	t.layer++
	for entries := tar.NewReader(stream); ; {
		h, err := entries.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil && !errors.Is(err, tar.ErrInsecurePath) {
			return err
		}
		if err := t.add(h, entries); err != nil {
			return err
		}
	}
	_, err = io.Copy(io.Discard, io.MultiReader(stream, packed)) // the digests are checked at the ends
	return err
}

var gzipMagic, zstdMagic = []byte{0x1f, 0x8b}, []byte{0x28, 0xb5, 0x2f, 0xfd}

// decompressed goes by the first bytes, because tools often name the wrong media type.
func decompressed(packed io.Reader) (io.ReadCloser, error) {
	r := bufio.NewReaderSize(packed, 256<<10)
	switch head, err := r.Peek(len(zstdMagic)); {
	case err != nil && !errors.Is(err, io.EOF):
		return nil, err
	case bytes.HasPrefix(head, gzipMagic):
		return gzip.NewReader(r)
	case bytes.Equal(head, zstdMagic):
		d, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxWindow), zstd.WithDecoderMaxMemory(maxWindow))
		if err != nil {
			return nil, err
		}
		return d.IOReadCloser(), nil
	}
	head, _ := r.Peek(10) // a shorter stream is none of these
	if name := otherCompression(string(head)); name != "" {
		return nil, invalid("it is compressed with %s: want gzip, zstd or no compression; '%[1]s -d' unpacks it", name)
	}
	return io.NopCloser(r), nil
}

// otherCompression names the program for a compression that ten does not read; "" for none.
func otherCompression(head string) string {
	switch {
	case strings.HasPrefix(head, "\xfd7zXZ\x00"):
		return "xz"
	case strings.HasPrefix(head, "BZh") && strings.HasSuffix(head, "1AY&SY"): // a tar may begin with a name such as BZh
		return "bzip2"
	case strings.HasPrefix(head, "\x04\x22\x4d\x18"):
		return "lz4"
	}
	return ""
}

// metered ends a stream with its context, or when it has used up an allowance.
type metered struct {
	ctx  context.Context
	from io.Reader
	left *int64
}

func (m *metered) Read(p []byte) (int, error) {
	if *m.left < 0 {
		return 0, tooLarge("it unpacks to far more than its files")
	}
	if err := m.ctx.Err(); err != nil {
		return 0, err
	}
	n, err := m.from.Read(p)
	*m.left -= int64(n)
	return n, err
}

// spool is a temporary file with the contents of all files, one after the other.
type spool struct {
	file      *os.File
	w         *bufio.Writer
	buffer    []byte
	room      func(more int64) error
	size      int64
	granted   int64 // the size up to which room was asked
	allowance int64 // bytes that may still be read from layers
	headers   int
}

func newSpool(o *Options) (*spool, error) {
	file, err := os.CreateTemp(o.TempDir, "image-")
	if err != nil {
		return nil, chunks.WriteError("create temporary file", err)
	}
	_ = os.Remove(file.Name()) // so a crash leaves nothing; on Windows it fails, and Close does it
	return &spool{file: file, w: bufio.NewWriterSize(file, 256<<10), buffer: make([]byte, 64<<10), room: o.Room, allowance: maxOverhead}, nil
}

// Close removes the file.
func (s *spool) Close() error {
	err := s.file.Close()
	_ = os.Remove(s.file.Name()) // usually it is gone
	return err
}

func (s *spool) flush() error { return chunks.WriteError("write temporary file", s.w.Flush()) }

// Write implements io.Writer.
func (s *spool) Write(p []byte) (int, error) {
	const step = 16 << 20
	if s.size += int64(len(p)); s.room != nil && s.size > s.granted {
		if err := s.room(step); err != nil {
			return 0, err
		}
		s.granted += step
	}
	n, err := s.w.Write(p)
	return n, chunks.WriteError("write temporary file", err)
}

// add stores the content of a file, and notes in f where it is.
func (s *spool) add(f *bundle.ImageFile, content io.Reader) error {
	if f.Size > maxContents-s.size {
		return tooLarge("the files of all layers and architectures exceed %s", bundle.MaxSize)
	}
	sum := sha256.New()
	f.Offset, s.allowance = s.size, s.allowance+f.Size
	_, err := io.CopyBuffer(io.MultiWriter(s, sum), content, s.buffer)
	sum.Sum(f.Sum[:0])
	return err
}
