package agent

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/keylock"
	"github.com/tenement-fleet/tenement/runtime/agent/internal/records"
	"github.com/tenement-fleet/tenement/runtime/driver"
)

// maxStill bounds the time for which a program is frozen or a start is held off.
const maxStill = 5 * time.Second

var errStillTooLong = api.Errorf(api.CodeTimeout, "its changes were not copied within %v", maxStill)

// freezer is implemented by Limits that can freeze a cgroup. [errors.ErrUnsupported] leaves the work to
// the driver.
type freezer interface {
	Freeze(ctx context.Context, ref api.Ref) (thaw func() error, err error)
	Thaw(ref api.Ref) error
}

// stills is what [Agent.WhileStill] shares with commands, health checks and the next ten.
type stills struct {
	// locks is held by a freeze, and by whatever must not meet one. It is taken after the lock of the data.
	locks    keylock.Locks[api.Ref]
	commands sync.Map // *execution: its driver.Handle
	marked   *marks   // instances whose program may be frozen
}

// WhileStill calls f while nothing of an instance can change its data directory. The program and its
// commands are frozen, and nothing starts. The directory is then what a kill would leave.
//
// The instance goes on when the context of f ends, after five seconds at most. After any error, what f
// has read may be torn. CodeConflict says that the directory here is not the instance's data now.
func (a *Agent) WhileStill(ctx context.Context, ref api.Ref, f func(context.Context) error) error {
	a.mu.Lock()
	if a.closed {
		a.mu.Unlock()
		return errClosing(ref)
	}
	a.wg.Add(1) // Close waits for the thaw
	a.mu.Unlock()
	defer a.wg.Done()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(a.ctx, func() { cancel(errClosing(ref)) })() //nolint:contextcheck // joins the two on purpose
	if err := a.whileStill(ctx, ref, f); err != nil {
		return fmt.Errorf("hold %s still: %w", ref, err)
	}
	return nil
}

func (a *Agent) whileStill(ctx context.Context, ref api.Ref, f func(context.Context) error) error {
	h := &hold{Agent: a, ref: ref}
	release := sync.OnceValue(h.release)
	defer release() //nolint:errcheck // an earlier error counts
	if err := h.lock(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, maxStill, errStillTooLong)
	defer cancel()
	if err := h.freezeAll(ctx); err != nil {
		return err
	}
	inTime := context.AfterFunc(ctx, func() { _ = release() }) // f may hang on a disk
	err := f(ctx)
	if !inTime() {
		return context.Cause(ctx)
	}
	return errors.Join(err, release())
}

// hold is one call of [Agent.WhileStill].
type hold struct {
	*Agent
	ref    api.Ref
	thaws  []func() error
	finish []func() // after the thaws, last first
}

func (h *hold) release() (err error) {
	for _, f := range h.finish {
		defer f()
	}
	for _, thaw := range h.thaws {
		err = errors.Join(err, thaw())
	}
	return err
}

// lock holds off starts and commands.
func (h *hold) lock(ctx context.Context) error {
	select {
	case <-h.recovered:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if err := h.checkHere(); err != nil { // a fetch may hold the lock for long
		return err
	}
	_, unlock, err := h.lockStarts(ctx, h.ref, false)
	if err != nil {
		return err
	}
	h.finish = append(h.finish, unlock)
	if unlock, err = h.stills.locks.Lock(ctx, h.ref); err != nil {
		return err
	}
	h.finish = append(h.finish, unlock)
	if h.changes.trying(h.ref) {
		return api.Errorf(api.CodeConflict, "its data have yet to be restored after a failed deploy")
	}
	return h.checkHere()
}

func (h *hold) checkHere() error {
	if asg, ok := h.cfg.Specs.Assignment(h.ref); !ok || asg.Leaving || h.dataOn(asg.Instance) != "" {
		return errCommandMoves
	}
	if h.ephemeral.condemned.has(h.ref) {
		return errCommandPurged
	}
	return nil
}

func (h *hold) freezeAll(ctx context.Context) error {
	for key, handle := range h.stills.commands.Range { // commands end with ten, and need no mark
		if x := key.(*execution); x.ref == h.ref {
			if err := h.freeze(ctx, x.rec.Ref, x.rec.Driver, handle.(driver.Handle)); err != nil {
				return err
			}
		}
	}
	p, err := h.liveProgramOf(ctx, h.ref)
	if p.run == nil {
		return err
	}
	if err := h.stills.marked.set(h.ref, true); err != nil {
		return err
	}
	p.run.freezes.Add(1)
	h.finish = append(h.finish, func() {
		p.run.freezes.Add(1)
		h.logError("program still marked as frozen", h.ref, h.stills.marked.set(h.ref, false))
	})
	return h.freeze(ctx, h.ref, p.level, p.handle)
}

// liveProgram is a program as its supervisor saw it. The zero value is none.
type liveProgram struct {
	run    *run
	level  api.Isolation
	handle driver.Handle
}

func (a *Agent) liveProgramOf(ctx context.Context, ref api.Ref) (liveProgram, error) {
	a.mu.Lock()
	s := a.supervisors[ref]
	a.mu.Unlock()
	answer := make(chan liveProgram, 1)
	if s == nil || !s.post(func() {
		if s.run != nil && s.run.proc != nil {
			answer <- liveProgram{s.run, s.run.rec.Driver, s.run.proc.Handle()}
		}
		close(answer)
	}) {
		return liveProgram{}, a.ctx.Err() // a closing agent has let go of its programs
	}
	select {
	case p := <-answer:
		return p, nil
	case <-ctx.Done():
		return liveProgram{}, context.Cause(ctx)
	}
}

func (h *hold) freeze(ctx context.Context, cgroup api.Ref, level api.Isolation, handle driver.Handle) error {
	var thaw func() error
	err := errors.ErrUnsupported
	if l, ok := h.cfg.Limits.(freezer); ok {
		thaw, err = l.Freeze(ctx, cgroup)
	}
	if d, ok := h.cfg.Drivers[level].(driver.Freezer); ok && errors.Is(err, errors.ErrUnsupported) {
		thaw, err = d.Freeze(ctx, handle)
	}
	if err == nil {
		h.thaws = append(h.thaws, thaw)
	}
	return err
}

// thawAll continues the programs that were frozen when the last ten was killed.
func (a *Agent) thawAll(recs []*records.Record) {
	left := a.stills.marked.list()
	for _, r := range recs {
		if !left[r.Ref] || r.BootID != a.cfg.BootID {
			continue
		}
		err := errors.ErrUnsupported
		if l, ok := a.cfg.Limits.(freezer); ok {
			err = l.Thaw(r.Ref)
		}
		if d, ok := a.cfg.Drivers[r.Driver].(driver.Freezer); ok && r.Handle != nil && errors.Is(err, errors.ErrUnsupported) {
			err = d.Thaw(*r.Handle)
		}
		a.logError("program not thawed", r.Ref, err)
	}
	for ref := range left {
		a.logError("program still marked as frozen", ref, a.stills.marked.set(ref, false))
	}
}

// startThawed starts a command between two freezes, and lets the later ones find it.
func (x *execution) startThawed(ctx context.Context) (driver.Process, error) {
	unlock, err := x.agent.stills.locks.Lock(ctx, x.ref)
	if err != nil {
		return nil, err
	}
	defer unlock()
	proc, err := x.start(ctx)
	if err == nil {
		x.agent.stills.commands.Store(x, proc.Handle())
	}
	return proc, err
}

// checkThawed checks a program's health. A failed check that has met a freeze is repeated while freezes
// wait. Frequent freezes thus hide no sick program.
func (s *supervisor) checkThawed(ctx context.Context, r *run, ep api.Endpoint, path string) error {
	before := r.freezes.Load()
	err := s.agent.cfg.Checker.Check(ctx, s.ref, ep, path)
	if err == nil || before%2 == 0 && r.freezes.Load() == before {
		return err
	}
	unlock, err := s.agent.stills.locks.Lock(ctx, s.ref)
	if err != nil {
		return err
	}
	defer unlock()
	return s.agent.cfg.Checker.Check(ctx, s.ref, ep, path)
}
