package storage

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path"

	"github.com/tenement-fleet/tenement/api"
)

// ReadCopy lets f read an instance's data directory, or one of its directories that were set aside.
// It holds no lock meanwhile, so the instance can start.
func (s *Store) ReadCopy(ctx context.Context, ref api.Ref, name string, f func(*os.Root) error) error {
	of, suffix, ok := refOf(name)
	if !ok || of != ref || suffix != aside && suffix != "" || path.Clean(name) != name {
		return &api.FieldError{Field: "path", Got: name, Want: Name(ref) + ", or one that 'ten storage adopt' lists"}
	}
	var root *os.Root
	err := s.locked(ctx, name, func() (err error) {
		root, err = s.openRoot(name)
		return err
	})
	if errors.Is(err, fs.ErrNotExist) {
		return api.Errorf(api.CodeNotFound, "read data of %s: that node has no directory %s", ref, name)
	}
	if err != nil {
		return err
	}
	err = errors.Join(f(root), root.Close())
	if suffix == aside {
		_ = s.locked(ctx, name, func() error { return s.release(name) }) // another reader may still need the mount
	}
	return err
}
