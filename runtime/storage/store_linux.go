package storage

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/keylock"
	"github.com/tenement-fleet/tenement/runtime/driver"
)

// Config is what a Store is made of. Every field without a stated default is required.
type Config struct {
	DataDir string // instances' data, {service}/{id}
	// Dir has the images and snapshots. Nobody but ten may reach it.
	Dir        string
	Logger     *slog.Logger          // nil means none
	Registerer prometheus.Registerer // nil means none
	Sleepers   Sleepers              // nil means none
}

// Sleepers spares [Store.Watch] the walk through data that can't have changed.
type Sleepers interface {
	// Size returns the size of an instance's data, if they are as they were last measured.
	Size(api.Ref) (api.Size, bool)
}

// Store has the data directories of this node's instances. A directory's name is its path
// relative to DataDir.
type Store struct {
	cfg      Config
	root     *os.Root // DataDir
	method   api.QuotaMethod
	lacks    string // why no quota can be enforced
	projects projects
	locks    keylock.Locks[string] // of directories
	// moves is held for reading while an image changes its directory.
	moves    sync.RWMutex
	measured measured
	watcher  watcher
	readers  readers

	//nolint:containedctx // the life of what goes on when its caller has given up
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// Open returns the store of a data directory, which exists, and leaves nothing there.
func Open(cfg Config) (*Store, error) {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	root, err := os.OpenRoot(cfg.DataDir)
	if err != nil {
		return nil, fmt.Errorf("open storage: %w", err)
	}
	s := &Store{cfg: cfg, root: root}
	s.watcher.store = s
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.method, s.lacks = s.choose()
	if cfg.Registerer != nil {
		if err := cfg.Registerer.Register(&s.measured); err != nil {
			return nil, errors.Join(fmt.Errorf("open storage: register metrics: %w", err), root.Close())
		}
	}
	s.resumeDiscards()
	return s, nil
}

// choose finds out how quotas can be enforced here.
func (s *Store) choose() (api.QuotaMethod, string) {
	byProject := s.projects.probe(s.root)
	if byProject == nil {
		return api.QuotaByProject, ""
	}
	byImage := s.probeImages()
	if byImage == nil {
		return api.QuotaByImage, ""
	}
	return "", fmt.Sprintf("%v, and %v", byProject, byImage)
}

// Close ends what is under way. Images stay mounted, for the programs that run on.
func (s *Store) Close() error {
	s.cancel()
	s.watcher.close()
	s.wg.Wait()
	if s.cfg.Registerer != nil {
		s.cfg.Registerer.Unregister(&s.measured)
	}
	return s.root.Close()
}

// Method returns how quotas are enforced here; empty when they can't be.
func (s *Store) Method() api.QuotaMethod { return s.method }

// Lacks returns the fields of a service that this node can't enforce, and why; see api.Node.
func (s *Store) Lacks() map[string]string {
	if s.lacks == "" {
		return nil
	}
	return map[string]string{"storage_quota": s.lacks}
}

// Name returns the name of an instance's data directory.
func Name(ref api.Ref) string { return path.Join(ref.Service, ref.ID) }

// hardQuota returns the quota that is enforced; 0 for none.
func hardQuota(svc *api.Service) api.Size {
	if svc.StorageQuotaSoft {
		return 0
	}
	return svc.StorageQuota
}

// Prepare makes an instance's data directory, if there is none, and has the quota of its
// service enforced. Nothing of the instance may run. What was begun goes on when ctx ends,
// and another Prepare waits for it.
func (s *Store) Prepare(ctx context.Context, ref api.Ref, svc *api.Service) error {
	done := make(chan error, 1)
	name, quota := Name(ref), hardQuota(svc)
	s.wg.Go(func() { //nolint:contextcheck // see above
		done <- s.locked(ctx, name, func() error { return s.enforce(s.ctx, name, quota, true) })
	})
	select {
	case err := <-done:
		if err != nil {
			return fmt.Errorf("prepare data directory: %w", err)
		}
		s.measured.noteQuota(ref, svc.StorageQuota)
		return nil
	case <-ctx.Done():
		return fmt.Errorf("prepare data directory: its data are still being copied to where their quota can be enforced: %w", context.Cause(ctx))
	}
}

// errAtWork is why a quota waits for the next start.
var errAtWork = errors.New("the instance runs")

// enforce makes a directory, if there is none, and gives it its quota. The name is locked.
func (s *Store) enforce(ctx context.Context, name string, quota api.Size, atRest bool) error {
	if err := s.root.MkdirAll(name, 0o700); err != nil {
		return err
	}
	d, err := s.look(name)
	if err != nil {
		return err
	}
	defer d.close()
	switch {
	case d.image != "" && quota > 0:
		return s.resize(ctx, d, quota, atRest)
	case d.image != "" && !atRest, quota > 0 && s.method == api.QuotaByImage && !atRest:
		return errAtWork
	case d.image != "": // its quota was lifted
		d.close()
		return s.replace(ctx, name, 0, func(to *os.Root) error { return s.carry(ctx, name, to) })
	case quota == 0:
		return s.projects.free(d)
	case s.method == api.QuotaByProject:
		return s.bound(ctx, d, quota)
	case s.method == api.QuotaByImage:
		return s.moveIn(ctx, d, quota)
	default:
		return fmt.Errorf("storage_quota = %s can't be enforced: %s; storage_quota_soft = true has it measured only: %w",
			quota, s.lacks, driver.ErrUnsupported)
	}
}

// OpenData opens an instance's data directory to be read. It is an error that is
// fs.ErrNotExist if there is none.
func (s *Store) OpenData(ctx context.Context, ref api.Ref) (root *os.Root, err error) {
	name := Name(ref)
	err = s.locked(ctx, name, func() error {
		root, err = s.openRoot(name)
		return err
	})
	return root, err
}

// openRoot opens a directory with its image mounted. The name is locked.
func (s *Store) openRoot(name string) (*os.Root, error) {
	d, err := s.look(name)
	if err != nil {
		return nil, err
	}
	defer d.close()
	if err := s.mount(d); err != nil {
		return nil, err
	}
	return s.root.OpenRoot(name)
}

// Remove removes a directory with all that is in it. That there is none is no error.
func (s *Store) Remove(name string) error {
	return s.locked(s.ctx, name, func() error { return s.remove(name) })
}

func (s *Store) remove(name string) error {
	s.readers.end(name)
	d, err := s.look(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	image := ""
	if err == nil {
		image = d.image
		d.close()
		if err := s.unmount(name, d, true); err != nil {
			return err
		}
	} // else something else is in its place
	if err := s.root.RemoveAll(name); err != nil || image == "" {
		return err
	}
	return s.removeImage(image)
}

// Rename gives a directory another name, that nothing has.
func (s *Store) Rename(from, to string) error {
	return s.locked(s.ctx, from, func() error {
		s.moves.RLock()
		defer s.moves.RUnlock()
		if err := s.release(from); err != nil {
			return err
		}
		return s.root.Rename(from, to)
	})
}

// release unmounts a directory's image, which then moves with it.
func (s *Store) release(name string) error {
	s.readers.end(name)
	d, err := s.look(name)
	if err != nil {
		return err
	}
	d.close()
	return s.unmount(name, d, false)
}

var errNoDirectory = errors.New("it is no directory")

// directory is a data directory as it is found.
type directory struct {
	*os.File
	name    string
	image   string // the name of its image, if it has one
	mounted bool   // and that is mounted on it
	dev     uint64
}

func (d *directory) close() { _ = d.Close() } // only read; may have been closed before

// look opens a directory. A link in its place, which may lead to another's, is refused.
func (s *Store) look(name string) (*directory, error) {
	fi, err := s.root.Lstat(name)
	if err != nil {
		return nil, err
	}
	if !fi.IsDir() {
		return nil, &fs.PathError{Op: "open", Path: filepath.Join(s.cfg.DataDir, name), Err: errNoDirectory}
	}
	f, err := s.root.Open(name)
	if err != nil {
		return nil, err
	}
	d := &directory{File: f, name: name}
	if now, err := f.Stat(); err != nil || !os.SameFile(fi, now) {
		d.close()
		return nil, errors.Join(fmt.Errorf("open %s: it changes", name), err)
	}
	if err := s.examine(d); err != nil {
		d.close()
		return nil, fmt.Errorf("examine %s: %w", name, err)
	}
	return d, nil
}

// locked calls f while nobody else works on a directory, or on those that may take its place.
func (s *Store) locked(ctx context.Context, name string, f func() error) error {
	parent, id := path.Split(name)
	id, _, _ = strings.Cut(id, ".") // no id has a dot
	unlock, err := s.locks.Lock(ctx, parent+id)
	if err != nil {
		return err
	}
	defer unlock()
	return f()
}
