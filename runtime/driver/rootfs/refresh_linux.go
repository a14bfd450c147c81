//go:build amd64 || arm64

package rootfs

import (
	"context"
	"errors"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tenement-fleet/tenement/runtime/driver"
)

const (
	// stableFor is how long an entry must stay the same before it is shown. That keeps out the temporary
	// file through which a tool replaces tenement.toml. It is longer than a tick of the files' clock.
	stableFor = 15 * time.Millisecond
	// lookEvery bounds the delay where inotify says nothing: on NFS, or when its limits are used up.
	lookEvery = time.Second
	// Refreshing may take 1/refreshShare of a processor, as long as it keeps lookEvery.
	refreshShare = 5
	// reportAfter is the failure in a row that is reported. Earlier ones may have met a change halfway.
	reportAfter = 3
)

// Refresher keeps the mirrors of running programs equal to the node's directories. The zero value is
// ready. Its goroutines run only while there is a program to look after.
type Refresher struct {
	mu       sync.Mutex
	programs []*followed
	wake     chan struct{} // nil unless the loop runs
	loop     sync.WaitGroup
}

// followed is one program. Its fields belong to the loop.
type followed struct {
	over     func() error
	handle   driver.Handle
	report   func(error)
	view     *view // nil until it has been read
	failures int
}

// Refresh implements [driver.Refresher].
func (r *Refresher) Refresh(ctx context.Context, h driver.Handle, report func(error)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.programs = append(r.programs, &followed{over: ctx.Err, handle: h, report: report})
	if r.wake == nil {
		wake := make(chan struct{}, 1)
		r.wake = wake
		r.loop.Go(func() { r.run(wake) })
	}
	nudge(r.wake)
}

// Close forgets all programs and waits for the goroutines.
func (r *Refresher) Close() {
	r.mu.Lock()
	r.programs = nil
	nudge(r.wake)
	r.mu.Unlock()
	r.loop.Wait()
}

func nudge(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// current returns the programs that may have mirrors. If there are none, the loop must end.
func (r *Refresher) current() []*followed {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.programs = slices.DeleteFunc(r.programs, func(p *followed) bool {
		return p.over() != nil || p.view != nil && len(p.view.Mirrors) == 0
	})
	if len(r.programs) == 0 {
		r.wake = nil
	}
	return slices.Clone(r.programs)
}

func (r *Refresher) run(wake chan struct{}) {
	inotify, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err == nil {
		events := os.NewFile(uintptr(inotify), "inotify")
		defer events.Close() //nolint:errcheck // only read
		r.loop.Go(func() {
			for b := make([]byte, 4096); ; nudge(wake) {
				if _, err := events.Read(b); err != nil {
					return
				}
			}
		})
	}
	var last round
	for {
		select {
		case <-wake:
		case <-time.After(lookEvery):
		}
		programs := r.current()
		if len(programs) == 0 {
			return
		}
		began := time.Now()
		this := round{inotify: inotify, sources: make(map[string]*source), watches: make(map[int]bool)}
		if this.look(programs) {
			time.Sleep(stableFor)
			this.refresh(programs)
		}
		for watch := range last.watches {
			if !this.watches[watch] {
				_, _ = unix.InotifyRmWatch(inotify, uint32(watch)) // its directory may have gone
			}
		}
		last = this
		time.Sleep(min((refreshShare-1)*(time.Since(began)-stableFor), lookEvery))
	}
}

// stamp changes whenever a directory is replaced or its entries change. It is zero for no directory.
type stamp struct {
	inode   uint64
	changed unix.Timespec
}

// round is one look at all directories that are mirrored.
type round struct {
	inotify int
	sources map[string]*source
	watches map[int]bool
}

// source is a directory of the node in one round. It is listed twice, however many programs see it.
type source struct {
	stamp       stamp
	before, now func() (listing, error)
}

func (r *round) source(dir string) *source {
	if s := r.sources[dir]; s != nil {
		return s
	}
	const events = unix.IN_CREATE | unix.IN_DELETE | unix.IN_MOVE | unix.IN_MOVE_SELF | unix.IN_ONLYDIR
	if watch, err := unix.InotifyAddWatch(r.inotify, dir, events); err == nil {
		r.watches[watch] = true
	}
	read := func() (listing, error) { return listSource(dir) }
	s := &source{before: sync.OnceValues(read), now: sync.OnceValues(read)}
	var st unix.Stat_t
	if unix.Lstat(dir, &st) == nil {
		s.stamp = stamp{st.Ino, st.Ctim}
	}
	r.sources[dir] = s
	return s
}

// outdated returns the mirrors whose source has changed. A mirror stays as it is while its source is
// missing.
func (r *round) outdated(p *followed) (all []*mirror) {
	if p.view == nil {
		return nil
	}
	for _, m := range p.view.Mirrors {
		if now := r.source(m.Source).stamp; now != m.shown && now != (stamp{}) {
			all = append(all, m)
		}
	}
	return all
}

// look lists the directories that have changed, and reports whether there are any.
func (r *round) look(programs []*followed) (changed bool) {
	for _, p := range programs {
		if p.view == nil {
			var err error
			p.view, err = readView(p.handle)
			p.note(err)
		}
		for _, m := range r.outdated(p) {
			_, _ = r.source(m.Source).before() // refresh gets the result
			changed = true
		}
	}
	return changed
}

func (r *round) refresh(programs []*followed) {
	for _, p := range programs {
		var errs []error
		for _, m := range r.outdated(p) {
			s := r.source(m.Source)
			before, first := s.before()
			now, err := s.now()
			if err = errors.Join(first, err); err == nil && p.over() == nil {
				err = p.view.refresh(p.handle, m, before, now)
			}
			if err == nil && maps.EqualFunc(before, now, entry.same) {
				m.shown = s.stamp
			}
			errs = append(errs, err)
		}
		if len(errs) > 0 {
			p.note(errors.Join(errs...))
		}
	}
}

// note takes in the outcome of an attempt.
func (p *followed) note(err error) {
	switch {
	case err == nil:
		p.failures = 0
	case errors.Is(err, driver.ErrGone):
		p.view = &view{}
	default:
		if p.failures++; p.failures == reportAfter {
			p.report(err)
		}
	}
}
