package moves

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"os"

	"github.com/tenement-fleet/tenement/runtime/chunks"
)

// spool keeps the chunks of all rounds in a file without a name.
type spool struct {
	path  string
	room  func() error
	file  *os.File // nil until the first chunk
	size  int64
	index map[chunks.ID]span
}

type span struct{ offset, length int64 }

// fill reads the stream of [Copier.SendChanges], and returns the picture's ID.
func (s *spool) fill(r io.Reader) (chunks.ID, error) {
	for {
		var frame struct { // see [chunks.Chunk.AppendFrame]
			ID     chunks.ID
			Length uint32
		}
		if err := binary.Read(r, binary.BigEndian, &frame); err != nil || frame.Length == 0 {
			return frame.ID, err
		}
		if err := s.add(frame.ID, int64(frame.Length), r); err != nil {
			return chunks.ID{}, err
		}
	}
}

func (s *spool) add(id chunks.ID, length int64, r io.Reader) (err error) {
	if length > chunks.MaxFrame {
		return fmt.Errorf("chunk %s has %d bytes: %w", id, length, chunks.ErrDamaged)
	}
	if err := s.room(); err != nil {
		return err
	}
	if s.file == nil {
		if s.file, err = os.OpenFile(s.path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600); err != nil {
			return err
		}
		if err := os.Remove(s.path); err != nil {
			return err
		}
		s.index = map[chunks.ID]span{}
	}
	s.index[id] = span{s.size, length}
	s.size += length
	_, err = io.CopyN(s.file, r, length)
	return err
}

// Get implements replica.Source.
func (s *spool) Get(_ context.Context, id chunks.ID) ([]byte, error) {
	at, ok := s.index[id]
	if !ok {
		return nil, fmt.Errorf("read chunk %s: %w", id, chunks.ErrMissing)
	}
	c := chunks.Chunk{ID: id, Packed: make([]byte, at.length)}
	if _, err := s.file.ReadAt(c.Packed, at.offset); err != nil {
		return nil, err
	}
	return c.Unpack()
}

func (s *spool) close() { _ = s.file.Close() } // it may be nil, and nobody needs its content
