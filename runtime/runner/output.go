package runner

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/tenement-fleet/tenement/api"
)

// The output of a run is a file of frames: a tag, two bytes of length, the data.
const (
	outSuffix            = ".out"
	tagStdout, tagStderr = 1, 2
	headerSize           = 3
	maxFrame             = 32 << 10
)

const (
	// A file keeps the first maxHead bytes, or maxScheduled for a scheduled run, and the last maxTail.
	maxHead      = 32 << 20
	maxScheduled = 1 << 20
	maxTail      = 64 << 10
	maxKept      = 1 << 30 // by all files together
	maxPart      = 1 << 20 // in one answer
)

// output writes the file of one run. A failed write does not disturb the command.
type output struct {
	mu       sync.Mutex
	file     *os.File
	room     int
	tail     [][]byte // the last frames that had no room
	tailSize int
	dropped  int
	err      error
}

func (n *Runner) createOutput(r *api.Run) (*output, error) {
	f, err := os.OpenFile(filepath.Join(n.cfg.Dir, r.ID+outSuffix), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, fmt.Errorf("keep output: %w", err)
	}
	if r.Due.IsZero() {
		return &output{file: f, room: maxHead}, nil
	}
	return &output{file: f, room: maxScheduled}, nil
}

type streamWriter struct {
	*output
	tag byte
}

// Write implements io.Writer.
func (w streamWriter) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for data := range slices.Chunk(p, maxFrame) {
		f := frame(w.tag, data)
		if w.room > 0 {
			w.room -= len(f)
			w.store(f)
			continue
		}
		w.tail, w.tailSize = append(w.tail, f), w.tailSize+len(data)
		for w.tailSize > maxTail {
			size := len(w.tail[0]) - headerSize
			w.tail, w.tailSize, w.dropped = w.tail[1:], w.tailSize-size, w.dropped+size
		}
	}
	return len(p), nil
}

func frame(tag byte, data []byte) []byte {
	return append(binary.BigEndian.AppendUint16([]byte{tag}, uint16(len(data))), data...)
}

func (o *output) store(frames []byte) {
	if o.err == nil {
		_, o.err = o.file.Write(frames)
	}
}

// close returns an error if the file does not have everything.
func (o *output) close() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	var gap error
	if o.dropped > 0 {
		gap = fmt.Errorf("%d bytes were left out", o.dropped)
		o.store(frame(tagStderr, fmt.Appendf(nil, "\n[ten: %v]\n", gap)))
	}
	o.store(slices.Concat(o.tail...))
	return cmp.Or(o.err, o.file.Close(), gap)
}

// Output returns Pieces and Next of a run's output from an offset on: no pieces at its present end.
func (n *Runner) Output(id string, offset int64) (api.RunOutput, error) {
	if !api.ValidName(id) || offset < 0 {
		return api.RunOutput{}, api.Errorf(api.CodeInvalid, "read output: got run %q and offset %d", id, offset)
	}
	f, err := os.Open(filepath.Join(n.cfg.Dir, id+outSuffix))
	if errors.Is(err, fs.ErrNotExist) {
		return api.RunOutput{}, api.Errorf(api.CodeNotFound, "its server does not have it any more")
	} else if err != nil {
		return api.RunOutput{}, fmt.Errorf("read output: %w", err)
	}
	defer f.Close() //nolint:errcheck // only read
	return readFrames(bufio.NewReader(io.NewSectionReader(f, offset, maxPart)), offset)
}

// readFrames reads whole frames. The last one may be under way, or torn by a crash.
func readFrames(in io.Reader, offset int64) (api.RunOutput, error) {
	out := api.RunOutput{Next: offset}
	for {
		var header [headerSize]byte
		_, err := io.ReadFull(in, header[:])
		piece := api.RunPiece{Stream: api.Stdout, Data: make([]byte, binary.BigEndian.Uint16(header[1:]))}
		if err == nil {
			_, err = io.ReadFull(in, piece.Data)
		}
		switch {
		case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
			return out, nil
		case err != nil:
			return out, fmt.Errorf("read output: %w", err)
		case header[0] == tagStderr:
			piece.Stream = api.Stderr
		case header[0] != tagStdout:
			return out, nil
		}
		out.Next += int64(headerSize + len(piece.Data))
		if last := len(out.Pieces) - 1; last >= 0 && out.Pieces[last].Stream == piece.Stream {
			out.Pieces[last].Data = append(out.Pieces[last].Data, piece.Data...)
		} else {
			out.Pieces = append(out.Pieces, piece)
		}
	}
}

func (n *Runner) files() []fs.DirEntry {
	entries, err := os.ReadDir(n.cfg.Dir)
	if err != nil {
		n.cfg.Logger.Warn("the files of runs can't be listed", "error", err)
	}
	return entries
}

// sweep removes the files of runs that the state has forgotten, and the oldest beyond a total size.
func (n *Runner) sweep(v View, room int64) {
	var all []fs.FileInfo
	for _, e := range n.files() {
		if info, err := e.Info(); err == nil {
			all = append(all, info)
		}
	}
	slices.SortFunc(all, func(a, b fs.FileInfo) int { return b.ModTime().Compare(a.ModTime()) })
	for _, info := range all {
		id, _, _ := strings.Cut(info.Name(), ".")
		_, known := v.Run(id)
		if known {
			room -= info.Size()
		}
		if _, working := n.working[id]; !working && (!known || room < 0) {
			_ = os.Remove(filepath.Join(n.cfg.Dir, info.Name())) // the next sweep tries again
		}
	}
}
