package chunks

import (
	"errors"
	"fmt"
	"path/filepath"
	"syscall"

	"github.com/tenement-fleet/tenement/api"
)

// Limits bound a write. A limit of zero is none.
type Limits struct {
	Quota    api.Size // the most that all chunks may take
	KeepFree api.Size // what has to stay free on the disk
}

const blockSize = 4 << 10

// OnDisk returns the space that a file takes. Tiny files can't evade a quota.
func OnDisk(size int64) int64 { return max(1, (size+blockSize-1)/blockSize) * blockSize }

// Used returns the space that all chunks take.
func (s *Store) Used() (int64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	err := s.prepare()
	return s.used, err
}

// Room returns how many more bytes fit within the limits. If they are fewer than need, the error has
// [api.CodeDiskFull] and names the limit.
func (s *Store) Room(need int64, limits Limits) (int64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.room(need, limits)
}

func (s *Store) room(need int64, limits Limits) (int64, error) {
	if err := s.prepare(); err != nil {
		return 0, err
	}
	free, err := freeSpace(s.dir)
	if errors.Is(err, syscall.ENOENT) {
		free, err = freeSpace(filepath.Dir(s.dir))
	}
	if err != nil {
		return 0, fmt.Errorf("measure free space of %s: %w", s.dir, err)
	}
	room := max(0, free-s.writing-int64(limits.KeepFree))
	if need > room {
		return room, api.Errorf(api.CodeDiskFull, "the disk of %s is too full for %s more: %s are free, and %s must stay free "+
			"for the cluster and its instances: free some space there", s.dir, rounded(need), rounded(free), limits.KeepFree)
	}
	if limits.Quota > 0 {
		room = min(room, max(0, int64(limits.Quota)-s.used-s.writing))
	}
	if need > room {
		return room, api.Errorf(api.CodeDiskFull, "the store is too full for %s more: it holds %s, and its quota is %s: "+
			"raise store_max_size, or wait an hour until unused content is removed", rounded(need), rounded(s.used+s.writing), limits.Quota)
	}
	return room, nil
}

func (s *Store) reserve(size int64, limits Limits) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, err := s.room(size, limits); err != nil {
		return err
	}
	if err := s.makeDirs(); err != nil {
		return WriteError("create store of chunks", err)
	}
	s.writing += size
	return nil
}

// rounded rounds a size up for a message.
func rounded(n int64) api.Size {
	unit := api.KiB
	if n > int64(10*api.MiB) {
		unit = api.MiB
	}
	return (api.Size(n) + unit - 1) / unit * unit
}

// WriteError wraps the error of a write, if any. That of a full disk gets [api.CodeDiskFull].
func WriteError(action string, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return api.Errorf(api.CodeDiskFull, "%s: the disk is full: %w", action, err)
	default:
		return fmt.Errorf("%s: %w", action, err)
	}
}
