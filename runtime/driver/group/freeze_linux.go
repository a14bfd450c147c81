//go:build amd64 || arm64

package group

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/tenement-fleet/tenement/internal/proc"
	"github.com/tenement-fleet/tenement/internal/within"
	"github.com/tenement-fleet/tenement/runtime/driver"
)

// relative names one process of a program for ever.
type relative struct {
	pid   int
	start uint64
}

// Freeze implements driver.Freezer with SIGSTOP. Parents stop before their children and go on after
// them, so no shell sees a job stop. A process that was stopped before stays stopped.
func (r *Runner) Freeze(ctx context.Context, h driver.Handle) (func() error, error) {
	var stopped []relative
	seen := map[relative]bool{}
	for before := -1; before < len(seen); { // a process may fork until it stops
		before = len(seen)
		for _, p := range r.family(h) {
			if seen[p] = true; p.still() {
				continue
			}
			stopped = append(stopped, p)
			if err := p.stop(ctx); err != nil {
				return nil, errors.Join(fmt.Errorf("freeze process %d: %w", p.pid, err), resume(stopped))
			}
		}
	}
	return func() (err error) {
		for p := range seen {
			if !p.still() {
				err = fmt.Errorf("freeze process %d: a signal has continued it", p.pid)
			}
		}
		return errors.Join(err, resume(stopped))
	}, nil
}

// Thaw implements driver.Freezer.
func (r *Runner) Thaw(h driver.Handle) error { return resume(r.family(h)) }

func resume(all []relative) (err error) {
	for _, p := range slices.Backward(all) {
		err = errors.Join(err, p.signal(unix.SIGCONT))
	}
	return err
}

// family returns the processes of a program, parents first. Without an init, orphans are known by their
// group or their environment.
func (r *Runner) family(h driver.Handle) (all []relative) {
	leader, err := readStat(h.PID)
	led := err == nil && leader.Start == h.StartTime
	children := map[int][]relative{}
	var known []relative
	for pid := range processes() {
		s, err := readStat(pid)
		if err != nil || s.Start < h.StartTime {
			continue
		}
		p := relative{pid, s.Start}
		children[s.Parent] = append(children[s.Parent], p)
		if led && (pid == h.PID || s.Group == h.PID) || !r.cfg.Init && h.Start != "" && hasStart(pid, h.Start) {
			known = append(known, p)
		}
	}
	visited := map[relative]bool{}
	var visit func([]relative)
	visit = func(some []relative) {
		for _, p := range some {
			if !visited[p] {
				visited[p] = true
				visit(children[p.pid])
				all = append(all, p)
			}
		}
	}
	visit(known)
	slices.Reverse(all)
	return all
}

func (p relative) exists() bool {
	s, err := readStat(p.pid)
	return err == nil && s.Start == p.start
}

// stop waits for every thread, because a thread finishes its write before it stops.
func (p relative) stop(ctx context.Context) error {
	if err := errors.Join(context.Cause(ctx), p.signal(unix.SIGSTOP)); err != nil {
		return err
	}
	return within.Poll(ctx, func() (bool, error) { return p.still(), nil })
}

// still reports whether every thread is stopped or has ended.
func (p relative) still() bool {
	threads, err := patiently(func() ([]os.DirEntry, error) { return os.ReadDir("/proc/" + strconv.Itoa(p.pid) + "/task") })
	runs := err != nil || slices.ContainsFunc(threads, func(thread os.DirEntry) bool {
		id, _ := strconv.Atoi(thread.Name()) // the kernel writes numbers
		s, err := readStat(id)
		return err == nil && s.State != 'T' && s.State != 't' && !s.Ended()
	})
	return !runs || !p.exists()
}

func (p relative) signal(sig unix.Signal) error {
	pidfd, err := patiently(func() (int, error) { return proc.Open(p.pid) })
	if err == nil {
		if p.exists() { // looked at again under the pidfd
			err = unix.PidfdSendSignal(pidfd, sig, nil, 0)
		}
		_ = unix.Close(pidfd)
	}
	if err != nil && !errors.Is(err, os.ErrProcessDone) && !errors.Is(err, unix.ESRCH) {
		return fmt.Errorf("send %s to process %d: %w", unix.SignalName(sig), p.pid, err)
	}
	return nil
}
