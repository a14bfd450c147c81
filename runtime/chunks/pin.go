package chunks

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/durable"
)

const (
	// Grace is how long a chunk without a pin stays after it was put or asked for.
	Grace = time.Hour
	// renewAfter spares most calls of Has a write. A sweep waits that much longer.
	renewAfter = 5 * time.Minute
)

func (s *Store) pinPath(name string) (string, error) {
	if name == "" || strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789-_") != "" {
		return "", &api.FieldError{Field: "pin", Got: name, Want: "lower-case letters, digits, - and _"}
	}
	return filepath.Join(s.dir, pinsDir, name), nil
}

// Pin keeps chunks until [Store.Unpin]. It replaces a pin of the same name. When it returns, the pin
// and its chunks survive a power cut. Each user of the store starts its names with its own prefix.
func (s *Store) Pin(name string, ids []ID) error {
	path, err := s.pinPath(name)
	if err != nil {
		return err
	}
	// Missing also protects the chunks from a sweep that has read the pins already.
	if missing := s.Missing(ids); len(missing) > 0 {
		return fmt.Errorf("pin chunk %s: %w", missing[0], ErrMissing)
	}
	if err := s.reserve(0, Limits{}); err != nil {
		return err
	}
	if err := durable.SyncDir(filepath.Join(s.dir, dataDir)); err != nil {
		return err
	}
	if have, err := s.pinned(name); err == nil && slices.Equal(have, ids) {
		return durable.SyncDir(filepath.Dir(path))
	}
	var list []byte
	for _, id := range ids {
		list = append(list, id[:]...)
	}
	sum := Sum(list)
	temp, err := s.writeTemp(append(sum[:], list...))
	defer os.Remove(temp) //nolint:errcheck // usually it has been renamed
	if err == nil {
		err = durable.Rename(temp, path)
	}
	return WriteError("pin chunks", err)
}

// pinned returns the chunks of a pin.
func (s *Store) pinned(name string) (ids []ID, err error) {
	const size = len(ID{})
	path, err := s.pinPath(name)
	if err != nil {
		return nil, err
	}
	list, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	if len(list) == 0 || len(list)%size != 0 || ID(list) != Sum(list[size:]) {
		return nil, fmt.Errorf("read pin %s: %w", path, ErrDamaged)
	}
	for id := range slices.Chunk(list[size:], size) {
		ids = append(ids, ID(id))
	}
	return ids, nil
}

// Complete reports whether a pin exists and none of its chunks is missing.
func (s *Store) Complete(name string) bool {
	ids, err := s.pinned(name)
	return err == nil && !slices.ContainsFunc(ids, func(id ID) bool {
		_, err := os.Lstat(s.path(id))
		return err != nil
	})
}

// Pins returns the names of the pins that start with a prefix.
func (s *Store) Pins(prefix string) (names []string, err error) {
	entries, err := s.list(pinsDir)
	for _, e := range entries {
		if _, foreign := s.pinPath(e.Name()); foreign == nil && strings.HasPrefix(e.Name(), prefix) {
			names = append(names, e.Name())
		}
	}
	return names, err
}

// Unpin removes a pin, if it exists.
func (s *Store) Unpin(name string) error {
	path, err := s.pinPath(name)
	if err != nil {
		return err
	}
	return os.RemoveAll(path)
}

// Drop removes pins, and without [Grace] their chunks that no other pin has. No call of [Store.Pin] may
// run meanwhile. While another pin is unreadable, the chunks are left to a sweep.
func (s *Store) Drop(names []string) error {
	keep, unsure := s.pinnedExcept(slices.Sorted(slices.Values(names)))
	for _, name := range names {
		ids, _ := s.pinned(name) // a sweep finds the chunks of a damaged pin
		if err := s.Unpin(name); err != nil {
			return err
		}
		for _, id := range ids {
			if unsure != nil || keep[id] {
				continue
			}
			if _, err := s.removeIf(id, func(fs.FileInfo) bool { return true }); err != nil {
				return err
			}
		}
	}
	return nil
}

// pinnedExcept returns the chunks of all pins but some.
func (s *Store) pinnedExcept(sorted []string) (map[ID]bool, error) {
	names, err := s.Pins("")
	all := map[ID]bool{}
	for _, name := range names {
		if _, skip := slices.BinarySearch(sorted, name); skip {
			continue
		}
		ids, err := s.pinned(name)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		for _, id := range ids {
			all[id] = true
		}
	}
	return all, err
}

// Sweep removes the chunks that have no pin and are older than [Grace], and returns the space that
// it freed. It removes nothing while a pin is unreadable, and never a file that is no chunk.
func (s *Store) Sweep(ctx context.Context) (freed int64, err error) {
	before := s.now().Add(-Grace - renewAfter)
	keep, err := s.pinnedExcept(nil)
	if err != nil {
		return 0, fmt.Errorf("sweep chunks: %w", err)
	}
	err = s.each(ctx, func(id ID) error {
		if keep[id] {
			return nil
		}
		size, err := s.removeIf(id, func(info fs.FileInfo) bool { return info.ModTime().Before(before) })
		freed += size
		return err
	})
	s.mu.Lock()
	defer s.mu.Unlock()
	return freed, errors.Join(err, s.count()) // chunks that somebody has deleted must not fill the quota
}

// Verify reads every chunk, removes the damaged ones and returns their number.
func (s *Store) Verify(ctx context.Context) (damaged int, err error) {
	err = s.each(ctx, func(id ID) error {
		_, err := s.Get(id)
		if errors.Is(err, ErrDamaged) {
			damaged++
		}
		if errors.Is(err, ErrMissing) {
			return nil
		}
		return err
	})
	return damaged, err
}

// each visits every chunk, up to the first error.
func (s *Store) each(ctx context.Context, visit func(ID) error) error {
	entries, err := s.list(dataDir)
	for i := 0; i < len(entries) && err == nil; i++ {
		if id, foreign := ParseID(api.DigestPrefix + entries[i].Name()); foreign == nil {
			err = errors.Join(visit(id), ctx.Err())
		}
	}
	return err
}

// removeIf removes a chunk whose file meets a condition, and returns the space that it freed.
func (s *Store) removeIf(id ID, condition func(fs.FileInfo) bool) (int64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	info, err := os.Lstat(s.path(id))
	if errors.Is(err, fs.ErrNotExist) || err == nil && !condition(info) {
		return 0, nil
	}
	if err == nil {
		err = os.Remove(s.path(id))
	}
	if err != nil {
		return 0, fmt.Errorf("remove chunk: %w", err)
	}
	s.used -= OnDisk(info.Size())
	return OnDisk(info.Size()), nil
}
