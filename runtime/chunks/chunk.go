// Package chunks keeps pieces of content by their digest: has, get, put, pin, sweep. It does not
// know what the pieces mean. The DESIGN.md of package bundle describes the formats.
package chunks

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/klauspost/compress/zstd"

	"github.com/tenement-fleet/tenement/api"
)

const (
	// MaxSize is the most bytes that a chunk's content has.
	MaxSize = 1 << 20
	// MaxFrame is the most bytes that a chunk takes in a stream.
	MaxFrame = frameHeader + maxPacked

	maxPacked   = MaxSize + 1<<10 // zstd adds a few bytes to content that it can't compress
	frameHeader = sha256.Size + 4
	coders      = 4 // each has buffers of several megabytes
)

var (
	// ErrMissing says that the store lacks a chunk.
	ErrMissing = errors.New("the chunk is missing")
	// ErrDamaged says that a chunk's content does not match its digest.
	ErrDamaged = errors.New("the content does not match its digest")
)

// ID is the SHA-256 of a chunk's content before compression.
type ID [sha256.Size]byte

// Sum returns the ID of some content.
func Sum(content []byte) ID { return sha256.Sum256(content) }

// ParseID reads what [ID.String] returns.
func ParseID(digest string) (id ID, err error) {
	if !api.ValidDigest(digest) {
		return id, &api.FieldError{Field: "digest", Got: fmt.Sprintf("%.80s", digest), Want: api.WantDigest}
	}
	_, err = hex.Decode(id[:], []byte(digest[len(api.DigestPrefix):]))
	return id, err
}

// Hex returns the 64 hex digits of the ID.
func (id ID) Hex() string { return hex.EncodeToString(id[:]) }

// String returns "sha256:" and the hex digits.
func (id ID) String() string { return api.DigestPrefix + id.Hex() }

// MarshalText implements encoding.TextMarshaler.
func (id ID) MarshalText() ([]byte, error) { return []byte(id.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (id *ID) UnmarshalText(text []byte) (err error) {
	*id, err = ParseID(string(text))
	return err
}

// Chunk is a compressed piece of content, as it is stored and sent.
type Chunk struct {
	ID     ID
	Packed []byte
}

func encoderAt(level zstd.EncoderLevel) func() *zstd.Encoder {
	return sync.OnceValue(func() *zstd.Encoder {
		// Only invalid options are an error.
		e, _ := zstd.NewWriter(nil, zstd.WithEncoderLevel(level), zstd.WithEncoderConcurrency(coders), zstd.WithWindowSize(MaxSize),
			zstd.WithEncoderCRC(false))
		return e
	})
}

var (
	encoder, quickEncoder = encoderAt(zstd.SpeedDefault), encoderAt(zstd.SpeedFastest)

	decoder = sync.OnceValue(func() *zstd.Decoder {
		d, _ := zstd.NewReader(nil, zstd.WithDecoderConcurrency(coders), zstd.WithDecoderMaxMemory(MaxSize))
		return d
	})
)

// Pack makes a chunk of at most [MaxSize] bytes.
func Pack(content []byte) Chunk {
	return Chunk{Sum(content), encoder().EncodeAll(content, nil)}
}

// PackQuickly is [Pack] with less work, and perhaps a larger result.
func PackQuickly(content []byte) Chunk {
	return Chunk{Sum(content), quickEncoder().EncodeAll(content, nil)}
}

// Unpack returns the chunk's content after checking it against the ID.
func (c Chunk) Unpack() ([]byte, error) {
	content, err := decoder().DecodeAll(c.Packed, nil)
	if err != nil || len(c.Packed) > maxPacked || len(content) > MaxSize || Sum(content) != c.ID {
		return nil, api.Errorf(api.CodeInvalid, "read chunk %s: %w", c.ID, ErrDamaged)
	}
	return content, nil
}

// AppendFrame appends the chunk to a stream: the ID, the length in four bytes, the compressed content.
func (c Chunk) AppendFrame(stream []byte) []byte {
	stream = binary.BigEndian.AppendUint32(append(stream, c.ID[:]...), uint32(len(c.Packed)))
	return append(stream, c.Packed...)
}

// readFrame returns the next chunk of a stream, unchecked. Its error is io.EOF after the last one.
func readFrame(r io.Reader) (Chunk, error) {
	var header [frameHeader]byte
	if _, err := io.ReadFull(r, header[:]); err != nil {
		return Chunk{}, err
	}
	size := binary.BigEndian.Uint32(header[sha256.Size:])
	if size > maxPacked {
		return Chunk{}, fmt.Errorf("a chunk has %d bytes, want at most %d", size, maxPacked)
	}
	c := Chunk{ID(header[:sha256.Size]), make([]byte, size)}
	_, err := io.ReadFull(r, c.Packed)
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return c, err
}
