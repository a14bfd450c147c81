package storage

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"

	"golang.org/x/sys/unix"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/archive"
)

// newSuffix is that of a directory that is about to take another's place. No id has a dot.
const newSuffix = ".new"

// replace puts a new directory with that quota, which fill fills, in the place of name: whole or
// not at all. The name is locked.
func (s *Store) replace(ctx context.Context, name string, quota api.Size, fill func(*os.Root) error) (err error) {
	next := name + newSuffix
	if err := s.remove(next); err != nil { // what a ten that was killed has left
		return err
	}
	defer func() { err = errors.Join(err, s.remove(next)) }()
	if err := s.enforce(ctx, next, quota, true); err != nil {
		return err
	}
	to, err := s.root.OpenRoot(next)
	if err != nil {
		return err
	}
	if err := errors.Join(fill(to), syncAll(to), to.Close()); err != nil {
		return err
	}
	return s.exchange(next, name)
}

// exchange swaps two directories beside each other, with their images.
func (s *Store) exchange(next, name string) error {
	parent, err := s.root.Open(path.Dir(name))
	if err != nil {
		return err
	}
	defer parent.Close() //nolint:errcheck // synced
	s.moves.RLock()
	defer s.moves.RUnlock()
	if err := s.release(next); err != nil {
		return err
	}
	flags := uint(unix.RENAME_EXCHANGE)
	if err := s.release(name); errors.Is(err, fs.ErrNotExist) {
		flags = unix.RENAME_NOREPLACE
	} else if err != nil {
		return err
	}
	fd := int(parent.Fd())
	if err := unix.Renameat2(fd, path.Base(next), fd, path.Base(name), flags); err != nil {
		return fmt.Errorf("put new directory in the place of %s: %w", name, err)
	}
	if err := parent.Sync(); err != nil {
		return fmt.Errorf("sync data directory: %w", err)
	}
	root, err := s.openRoot(name) // mounted
	if err != nil {
		return err
	}
	return root.Close()
}

// syncAll writes the file system that a directory is on to the disk.
func syncAll(root *os.Root) error {
	f, err := root.Open(".")
	if err != nil {
		return err
	}
	if err := errors.Join(unix.Syncfs(int(f.Fd())), f.Close()); err != nil {
		return fmt.Errorf("sync data: %w", err)
	}
	return nil
}

// carry copies what is in a directory.
func (s *Store) carry(ctx context.Context, name string, to *os.Root) error {
	from, err := s.openRoot(name)
	if err != nil {
		return err
	}
	return errors.Join(archive.Copy(ctx, from, to, s.room), from.Close())
}
