package storage

import (
	"context"
	"errors"
	"os"
	"slices"
	"sync"

	"github.com/tenement-fleet/tenement/api"
)

// readers are the calls of [Store.ReadData] under way.
type readers struct {
	mu  sync.Mutex
	all []*reader
}

type reader struct {
	name   string
	cancel context.CancelCauseFunc
	done   chan struct{}
}

// ReadData lets f read an instance's data directory while the instance goes on. Whoever replaces or
// removes the directory ends f's context and waits for f, because an open image can't be unmounted.
// The error is fs.ErrNotExist if there is no directory.
func (s *Store) ReadData(ctx context.Context, ref api.Ref, f func(context.Context, *os.Root) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	r := &reader{Name(ref), cancel, make(chan struct{})}
	defer s.readers.remove(r)
	var root *os.Root
	err := s.locked(ctx, r.name, func() (err error) {
		if root, err = s.openRoot(r.name); err == nil {
			s.readers.add(r)
		}
		return err
	})
	if err != nil {
		return err
	}
	return errors.Join(f(ctx, root), root.Close())
}

func (rs *readers) add(r *reader) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.all = append(rs.all, r)
}

func (rs *readers) remove(r *reader) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.all = slices.DeleteFunc(rs.all, func(o *reader) bool { return o == r })
	close(r.done)
}

// end returns once nobody reads a directory. Its name is locked.
func (rs *readers) end(name string) {
	rs.mu.Lock()
	all := slices.Clone(rs.all)
	rs.mu.Unlock()
	for _, r := range all {
		if r.name == name {
			r.cancel(api.Errorf(api.CodeConflict, "read %s: the directory is being replaced", name))
			<-r.done
		}
	}
}
