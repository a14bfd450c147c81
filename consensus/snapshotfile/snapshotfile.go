// Package snapshotfile reads and writes the files in which people keep the state of a cluster.
// Such a file is a line of JSON, the [Header], then the state's own snapshot, then the SHA-256 of
// everything before it, 32 bytes.
package snapshotfile

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
)

const (
	format  = "tenement snapshot"
	version = 1
)

// Header says what a file is of.
type Header struct {
	Format    string    `json:"format"`
	Version   int       `json:"version"`
	ClusterID string    `json:"cluster_id"`
	Index     uint64    `json:"index"`
	Node      string    `json:"node"` // the id of the node that wrote it
	CreatedAt time.Time `json:"created_at"`
}

// Write writes the state that node has at a time.
func Write(w io.Writer, v *state.View, node string, at time.Time) (Header, error) {
	h := Header{Format: format, Version: version, ClusterID: v.ClusterID(), Index: v.Index(), Node: node, CreatedAt: at.UTC()}
	sum := sha256.New()
	out := io.MultiWriter(w, sum)
	if err := json.NewEncoder(out).Encode(h); err != nil {
		return h, err
	}
	if _, err := v.Portable().WriteTo(out); err != nil {
		return h, err
	}
	_, err := w.Write(sum.Sum(nil))
	return h, err
}

// Read checks a file to its last byte, and returns the state in it.
func Read(r io.Reader) (Header, *state.View, error) {
	h, v, err := read(&summed{in: bufio.NewReaderSize(r, 64<<10), hash: sha256.New()})
	if err != nil {
		return Header{}, nil, api.Errorf(api.CodeInvalid, "read snapshot file: %w", err)
	}
	return h, v, nil
}

func read(in *summed) (h Header, v *state.View, err error) {
	line, err := in.line()
	if err != nil || json.Unmarshal(line, &h) != nil || h.Format != format {
		return h, nil, errors.New("it is no snapshot of tenement")
	}
	if h.Version != version {
		return h, nil, fmt.Errorf("its version is %d, this ten reads version %d", h.Version, version)
	}
	store := state.New()
	restored := store.Restore(in)
	if _, err := io.Copy(io.Discard, in); err != nil {
		return h, nil, err
	}
	// First: in a damaged file it is the damage that the state stumbles over.
	if !in.ok() {
		return h, nil, errors.New("its checksum is wrong: it is damaged, or not complete")
	}
	if restored != nil {
		return h, nil, restored
	}
	v = store.View()
	if v.ClusterID() != h.ClusterID || v.Index() != h.Index {
		return h, nil, errors.New("its header and its content do not belong together")
	}
	return h, v, nil
}

// summed reads everything but the checksum at the end, which it keeps.
type summed struct {
	in   *bufio.Reader
	hash hash.Hash
}

// line returns the first line, until the next read.
func (s *summed) line() ([]byte, error) {
	line, err := s.in.ReadSlice('\n')
	s.hash.Write(line)
	return line, err
}

// Read implements io.Reader.
func (s *summed) Read(b []byte) (int, error) {
	ahead, err := s.in.Peek(min(len(b)+sha256.Size, s.in.Size()))
	if err != nil && !errors.Is(err, io.EOF) {
		return 0, err
	}
	if len(ahead) <= sha256.Size {
		return 0, io.EOF
	}
	n := copy(b, ahead[:len(ahead)-sha256.Size])
	s.hash.Write(b[:n])
	_, err = s.in.Discard(n)
	return n, err
}

// ok reports whether what is left is the checksum of what was read.
func (s *summed) ok() bool {
	rest, err := io.ReadAll(s.in)
	return err == nil && bytes.Equal(rest, s.hash.Sum(nil))
}
