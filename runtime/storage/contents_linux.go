package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/tree"
)

const (
	// A directory with more than mostLookedAt files and directories, or more than mostWatched
	// directories, counts as data without a further look.
	mostLookedAt = 1000
	mostWatched  = 64
	// Looking again may take 1/noticeShare of a processor. That delays the next look by
	// noticePause at most.
	noticeShare = 20
	noticePause = time.Second
)

// MigratedFile is the agent's note in a data directory, of at most MigratedSize bytes. It names the
// revision that has migrated the data, and does not count as data.
const (
	MigratedFile = ".ten-migrated"
	MigratedSize = 256
)

// isCacheName reports whether a directory of that name holds what a program can make again.
func isCacheName(name string) bool {
	return name == ".cache" || name == "__pycache__" || name == "lost+found"
}

// cacheTag begins the file CACHEDIR.TAG, which marks any directory as a cache
// (https://bford.info/cachedir).
const cacheTag = "Signature: 8a477f597d28d172789f06886806bc55"

func isCache(e tree.Entry) bool {
	if isCacheName(e.Name) {
		return true
	}
	f, err := e.Dir.OpenFile(e.Name+"/CACHEDIR.TAG", os.O_RDONLY|unix.O_NONBLOCK, 0) // a FIFO would be waited for
	if err != nil {
		return false
	}
	defer f.Close() //nolint:errcheck // only read
	b := make([]byte, len(cacheTag))
	_, err = io.ReadFull(f, b)
	return err == nil && string(b) == cacheTag
}

var errData = errors.New("there is something to keep")

// holdsData reports whether there is anything to keep in a directory: a file with content, or a
// link, outside of caches. What can't be read counts as something to keep. enter is called for
// each directory before its files are looked at.
func holdsData(root *os.Root, enter func(tree.Entry) error) bool {
	seen := 0
	return tree.WalkData(root, func(e tree.Entry, err error) error {
		if seen++; seen > mostLookedAt {
			return errData
		}
		switch {
		case errors.Is(err, fs.ErrNotExist): // gone meanwhile
			return nil
		case err != nil:
			return err
		case e.IsDir() && isCache(e):
			return fs.SkipDir
		case e.IsDir():
			return enter(e)
		case e.Path == MigratedFile && e.Size() <= MigratedSize:
		case e.Size() > 0 && e.Mode()&(fs.ModeSocket|fs.ModeNamedPipe) == 0:
			return errData
		}
		return nil
	}) != nil
}

// NoData reports whether an instance at rest is known to have stored nothing. It does not look
// into a directory whose image is not mounted.
func (s *Store) NoData(ref api.Ref) bool {
	root, err := s.openMounted(Name(ref))
	if errors.Is(err, fs.ErrNotExist) {
		return true
	}
	if err != nil {
		return false
	}
	defer root.Close() //nolint:errcheck // only read
	return !holdsData(root, func(tree.Entry) error { return nil })
}

func (s *Store) openMounted(name string) (*os.Root, error) {
	d, err := s.look(name)
	if err != nil {
		return nil, err
	}
	defer d.close()
	if d.image != "" && !d.mounted {
		return nil, errors.New("its image is not mounted")
	}
	return s.root.OpenRoot(name)
}

// watcher notices when an instance without data stores something.
type watcher struct {
	store *Store

	mu      sync.Mutex
	inotify *os.File // nil until needed
	fd      int
	by      map[int32]*watched
	all     map[api.Ref]*watched
}

// watched is an instance that has stored nothing so far.
type watched struct {
	ref    api.Ref
	stored func()

	mu          sync.Mutex // while it is looked at
	descriptors map[int32]bool
	over        bool
}

// WatchData reports whether an instance is known to have stored nothing. If so, stored is called
// once it has stored something, unless UnwatchData comes first.
func (s *Store) WatchData(ref api.Ref, stored func()) (nothing bool) {
	w := &s.watcher
	w.unwatch(ref)
	one := &watched{ref: ref, stored: stored, descriptors: make(map[int32]bool)}
	one.mu.Lock()
	defer one.mu.Unlock()
	if !w.begin(one) {
		return false
	}
	if w.look(one) {
		w.end(one)
		return false
	}
	return true
}

// UnwatchData ends what WatchData began.
func (s *Store) UnwatchData(ref api.Ref) { s.watcher.unwatch(ref) }

func (w *watcher) unwatch(ref api.Ref) {
	w.mu.Lock()
	one := w.all[ref]
	w.mu.Unlock()
	if one != nil {
		one.mu.Lock()
		defer one.mu.Unlock()
		w.end(one)
	}
}

// begin reports whether directories can be watched.
func (w *watcher) begin(one *watched) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.inotify == nil {
		fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
		if err != nil {
			w.store.cfg.Logger.Warn("data directories can't be watched: every instance counts as having data", "error", err)
			return false
		}
		w.inotify, w.fd = os.NewFile(uintptr(fd), "inotify"), fd
		w.by, w.all = make(map[int32]*watched), make(map[api.Ref]*watched)
		w.store.wg.Go(func() { w.run(w.inotify) })
	}
	w.all[one.ref] = one
	return true
}

// end is called with one.mu held.
func (w *watcher) end(one *watched) {
	if one.over {
		return
	}
	one.over = true
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.all[one.ref] == one {
		delete(w.all, one.ref)
	}
	for d := range one.descriptors {
		delete(w.by, d)
		_, _ = unix.InotifyRmWatch(w.fd, uint32(d)) // the directory may have gone
	}
}

// look reports whether there are data by now, and watches new directories. one.mu is held.
func (w *watcher) look(one *watched) (data bool) {
	root, err := w.store.openMounted(Name(one.ref))
	if err != nil {
		return true
	}
	defer root.Close() //nolint:errcheck // only read
	return holdsData(root, func(e tree.Entry) error { return w.add(one, e) })
}

func (w *watcher) add(one *watched, e tree.Entry) error {
	dir, err := e.Dir.Open(e.Name)
	if err != nil {
		return err
	}
	defer dir.Close() //nolint:errcheck // only named
	const events = unix.IN_CREATE | unix.IN_MODIFY | unix.IN_MOVED_TO | unix.IN_EXCL_UNLINK | unix.IN_ONLYDIR
	w.mu.Lock()
	defer w.mu.Unlock()
	d, err := unix.InotifyAddWatch(w.fd, fmt.Sprintf("/proc/self/fd/%d", dir.Fd()), events)
	if err != nil {
		w.store.cfg.Logger.Warn("a data directory can't be watched, so that its instance counts as having data: raise fs.inotify.max_user_watches",
			"instance", one.ref, "error", err)
		return err
	}
	one.descriptors[int32(d)] = true
	w.by[int32(d)] = one
	if len(one.descriptors) > mostWatched {
		return errData
	}
	return nil
}

// run looks again at what has changed, until the store is closed.
func (w *watcher) run(events io.Reader) {
	b := make([]byte, 64<<10)
	for {
		n, err := events.Read(b)
		if err != nil {
			return // closed
		}
		began := time.Now()
		for one := range w.changed(b[:n]) {
			w.lookAgain(one)
		}
		select {
		case <-time.After(min(noticeShare*time.Since(began), noticePause)):
		case <-w.store.ctx.Done():
			return
		}
	}
}

// changed returns the instances that the events are about: all of them when events were lost.
func (w *watcher) changed(events []byte) map[*watched]bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	out := make(map[*watched]bool)
	for len(events) >= unix.SizeofInotifyEvent {
		d, mask := int32(binary.NativeEndian.Uint32(events)), binary.NativeEndian.Uint32(events[4:])
		events = events[unix.SizeofInotifyEvent+binary.NativeEndian.Uint32(events[12:]):]
		if mask&unix.IN_Q_OVERFLOW != 0 {
			for _, one := range w.all {
				out[one] = true
			}
		}
		if one := w.by[d]; one != nil {
			out[one] = true
		}
	}
	return out
}

func (w *watcher) lookAgain(one *watched) {
	one.mu.Lock()
	found := !one.over && w.look(one)
	if found {
		w.end(one)
	}
	one.mu.Unlock()
	if found {
		one.stored()
	}
}

func (w *watcher) close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.inotify != nil {
		_ = w.inotify.Close()
	}
}
