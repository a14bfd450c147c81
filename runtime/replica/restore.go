package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/tenement-fleet/tenement/runtime/chunks"
)

const (
	getsAtOnce = 4
	// roomEvery is how many bytes are written between two calls of Room. A name counts as a page.
	roomEvery = 8 << 20
)

// RestoreOptions are the options of [Restore].
type RestoreOptions struct {
	// Earlier is the picture that the directory holds, untouched since it was restored. If it is nil,
	// the directory must be empty.
	Earlier *Picture
	// Room, if set, is called again and again, one call at a time. Its error ends the restore.
	Room  func() error
	Limit *Limit
}

// restorer is one call of Restore.
type restorer struct {
	RestoreOptions
	root   *os.Root
	isRoot bool

	mu      sync.Mutex
	written int64 // since the last call of Room
}

// Restore writes a picture into a directory that nobody else uses. It syncs nothing. After an error the
// directory holds no picture, not even the earlier one.
func Restore(ctx context.Context, p *Picture, from Source, root *os.Root, o RestoreOptions) error {
	r := restorer{RestoreOptions: o, root: root, isRoot: os.Geteuid() == 0}
	return chunks.WriteError("restore data", r.run(ctx, newPlan(p, o.Earlier), from))
}

func (r *restorer) run(ctx context.Context, pl *plan, from Source) error {
	if err := r.unlock(); err != nil {
		return err
	}
	for _, e := range slices.Backward(pl.remove) {
		if err := cmp.Or(r.root.Remove(e.path), context.Cause(ctx)); err != nil {
			return err
		}
	}
	for _, s := range pl.steps {
		if err := cmp.Or(r.create(s), r.count(ctx, pageSize)); err != nil {
			return err
		}
	}
	gets, getting := errgroup.WithContext(ctx)
	gets.SetLimit(getsAtOnce)
	for _, in := range pl.packs {
		gets.Go(func() error { return r.unpack(getting, from, in, pl.writes[in.id]) })
	}
	if err := gets.Wait(); err != nil {
		return err
	}
	for _, s := range slices.Backward(pl.steps) { // a directory's mode may forbid to reach what it holds
		if err := cmp.Or(r.setAttrs(s.entry), context.Cause(ctx)); err != nil {
			return err
		}
	}
	return nil
}

// unlock makes the directories of the earlier picture writable.
func (r *restorer) unlock() error {
	if r.Earlier == nil {
		return nil
	}
	for _, e := range r.Earlier.entries {
		if e.kind == kindDir && e.attrs.mode&0o700 != 0o700 {
			if err := r.root.Chmod(e.path, 0o700); err != nil {
				return err
			}
		}
	}
	return nil
}

func (r *restorer) count(ctx context.Context, n int64) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.written += n; r.written < roomEvery || r.Room == nil {
		return context.Cause(ctx)
	}
	r.written = 0
	return r.Room()
}

func (r *restorer) create(s step) error {
	switch {
	case s.kind == kindFile:
		return r.shape(s)
	case s.exists:
		return nil
	case s.kind == kindDir:
		return r.root.Mkdir(s.path, 0o700)
	case s.kind == kindSymlink:
		return r.root.Symlink(s.target, s.path)
	default:
		return r.root.Link(s.target, s.path)
	}
}

// shape gives a file its size and its holes.
func (r *restorer) shape(s step) error {
	flags := os.O_WRONLY
	if !s.exists {
		flags |= os.O_CREATE | os.O_EXCL
	} else if err := r.root.Chmod(s.path, 0o600); err != nil {
		return err
	}
	f, err := r.root.OpenFile(s.path, flags, 0o600)
	if err != nil {
		return err
	}
	err = f.Truncate(s.content.size)
	for i := 0; i < len(s.holes) && err == nil; i++ {
		x := s.holes[i] // no larger than the chunk that was there
		if unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, x.at, x.size) != nil {
			_, err = f.WriteAt(make([]byte, x.size), x.at)
		}
	}
	return errors.Join(err, f.Close())
}

// unpack gets a chunk and writes its pages wherever they belong.
func (r *restorer) unpack(ctx context.Context, from Source, in *pack, writes []write) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if err := r.Limit.wait(ctx, int(in.size)); err != nil {
		return err
	}
	pages, err := from.Get(ctx, in.id)
	if err != nil {
		return err
	}
	if int64(len(pages)) != in.size {
		return fmt.Errorf("%w: chunk %s has %d bytes, want %d", ErrManifest, in.id, len(pages), in.size)
	}
	for len(writes) > 0 {
		path := writes[0].path
		f, err := r.root.OpenFile(path, os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		for ; err == nil && len(writes) > 0 && writes[0].path == path; writes = writes[1:] {
			w := writes[0]
			if err = r.count(ctx, max(w.size, pageSize)); err == nil {
				_, err = f.WriteAt(pages[w.offset:][:w.size], w.at)
			}
		}
		if err := errors.Join(err, f.Close()); err != nil {
			return err
		}
	}
	return nil
}

// setAttrs sets owner, mode and time. A file loses the bits that would lend its owner's rights to
// whoever runs it.
func (r *restorer) setAttrs(e entry) error {
	a := e.attrs
	if r.isRoot && e.kind != kindHardLink {
		if err := r.root.Lchown(e.path, int(a.uid), int(a.gid)); err != nil {
			return err
		}
	}
	if e.target != "" {
		return nil
	}
	mode := fs.FileMode(a.mode).Perm()
	if a.mode&unix.S_ISVTX != 0 {
		mode |= fs.ModeSticky
	}
	if a.mode&unix.S_ISGID != 0 && e.kind == kindDir {
		mode |= fs.ModeSetgid
	}
	modified := time.Unix(a.sec, a.nsec)
	return cmp.Or(r.root.Chtimes(e.path, modified, modified), r.root.Chmod(e.path, mode))
}
