package storage

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"path/filepath"

	"github.com/tenement-fleet/tenement/api"
)

// TakeAside swaps an instance's data directory with another one of the same instance that lies
// beside it. Nothing of the instance may run.
func (s *Store) TakeAside(ctx context.Context, ref api.Ref, name string) error {
	of, suffix, ok := refOf(name)
	if !ok || of != ref || suffix != aside || path.Clean(name) != name {
		return &api.FieldError{Field: "path", Got: name, Want: Name(ref) + ", or one that 'ten storage adopt' lists"}
	}
	err := s.locked(ctx, name, func() error { return s.exchange(name, Name(ref)) })
	if errors.Is(err, fs.ErrNotExist) {
		return api.Errorf(api.CodeNotFound, "take data of %s from %s: there is no such directory", ref, name)
	}
	if err != nil {
		return fmt.Errorf("take data of %s from %s: %w", ref, name, err)
	}
	return nil
}

// Has returns an error unless the instance has a data directory.
func (s *Store) Has(ref api.Ref) error {
	d, err := s.look(Name(ref))
	if errors.Is(err, fs.ErrNotExist) {
		return api.Errorf(api.CodeNotFound, "find data of %s: there are none on that node", ref)
	}
	if err != nil {
		return fmt.Errorf("find data of %s: %w", ref, err)
	}
	d.close()
	return nil
}

// Of lists all that there may be of an instance, as leftovers to be removed.
func (s *Store) Of(ref api.Ref) (all []api.Leftover) {
	add := func(names ...string) {
		for _, name := range names {
			all = append(all, api.Leftover{Path: name})
		}
	}
	beside, _ := fs.Glob(s.root.FS(), Name(ref)+".*") // the pattern is well-formed
	add(Name(ref))
	add(beside...)
	add(path.Join(s.relative(filepath.Join(s.cfg.Dir, "snapshots")), Name(ref)))
	return all
}
