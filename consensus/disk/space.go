package disk

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/tenement-fleet/tenement/api"
)

// space refuses writes while there is little space, before Raft runs into a full disk,
// and keeps a reserve file. The reserve is given up when next to nothing is left, for
// what Raft writes without being asked: its term, its vote, a snapshot.
type space struct {
	dir               string
	lowWater, reserve api.Size
	free              func(dir string) (api.Size, error)
	log               *slog.Logger
	full              atomic.Bool
	measured          atomic.Bool // there was enough, and nothing was written since
	tending           sync.Mutex
}

const reserveFile = "reserve"

func (s *space) reservePath() string { return filepath.Join(s.dir, reserveFile) }

// holdsReserve reports whether there is a reserve, and all of it.
func (s *space) holdsReserve() bool {
	info, err := os.Stat(s.reservePath())
	return err == nil && info.Size() >= int64(s.reserve)
}

// left returns the bytes that are free beyond the reserve. It may be negative.
func (s *space) left() (api.Size, error) {
	free, err := s.free(s.dir)
	if err != nil {
		return 0, fmt.Errorf("measure free space: %w", err)
	}
	if s.reserve > 0 && !s.holdsReserve() {
		free -= s.reserve // to be filled up again before writes resume
	}
	return free, nil
}

// writable returns an error while too little is free. It asks the kernel, by two system calls, once
// for all changes that will share a write to the disk. While there is not enough it asks each
// time, so that writes resume with the first one after space was freed.
func (s *space) writable() error {
	if s.lowWater == 0 || s.measured.Load() {
		return nil
	}
	left, err := s.left()
	if err != nil {
		return err
	}
	full := left < s.lowWater
	if s.full.Swap(full) != full {
		s.log.Warn("disk space has crossed the low-water mark", "dir", s.dir, "writable", !full, "low_water", s.lowWater.String())
	}
	if !full {
		s.measured.Store(true)
		return nil
	}
	return &api.Error{
		Code: api.CodeDiskFull,
		Message: fmt.Sprintf("write refused: the disk of %s is short of %s of the free space that ten needs; "+
			"writes resume by themselves once it is freed, reads and running instances go on", s.dir, short(s.lowWater-left)),
		RetryAfter: api.Seconds(5),
	}
}

// measureAgain has the next call of writable look how much is free.
func (s *space) measureAgain() { s.measured.Store(false) }

// short rounds up to whole KiB, which reads better than an odd number of bytes.
func short(n api.Size) api.Size { return (n + api.KiB - 1) / api.KiB * api.KiB }

// release gives the reserve up if next to nothing is left.
func (s *space) release() error {
	if s.reserve == 0 || !s.holdsReserve() {
		return nil
	}
	free, err := s.free(s.dir)
	if err == nil && free < s.reserve/4 {
		s.giveUp()
	}
	return err
}

// giveUp frees the reserve, and reports whether there was one.
func (s *space) giveUp() bool {
	if err := os.Remove(s.reservePath()); err != nil {
		return false
	}
	s.log.Warn("the disk is full: gave up the reserve", "dir", s.dir, "bytes", int64(s.reserve))
	return true
}

// tend gives up the reserve or takes it back, as space allows.
func (s *space) tend() error {
	s.measureAgain() // others write, too
	s.tending.Lock()
	defer s.tending.Unlock()
	if err := s.release(); err != nil {
		return err
	}
	if s.reserve == 0 || s.holdsReserve() {
		return nil
	}
	left, err := s.left()
	if err != nil || left < s.lowWater {
		return err
	}
	return s.take()
}

func (s *space) take() error {
	f, err := os.OpenFile(s.reservePath(), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600) //nolint:gosec // the node's own directory
	if err == nil {
		err = errors.Join(allocate(f, int64(s.reserve)), f.Close())
	}
	if err != nil {
		_ = os.Remove(s.reservePath()) // what there is of it
		return fmt.Errorf("take reserve: %w", err)
	}
	return nil
}

// fill allocates by writing zeros.
func fill(f *os.File, size int64) error {
	zeros := make([]byte, min(size, int64(api.MiB)))
	for size > 0 {
		n, err := f.Write(zeros[:min(size, int64(len(zeros)))])
		if err != nil {
			return err
		}
		size -= int64(n)
	}
	return nil
}
