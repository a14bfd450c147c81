package agent

import (
	"context"
	"sync"

	"github.com/tenement-fleet/tenement/api"
)

// pauses has the instances that must not start for now.
type pauses struct {
	mu  sync.Mutex
	all map[api.Ref]*pause
}

// pause is one of them.
type pause struct {
	over chan struct{} // closed at its end
	// waiting is closed when the instance wants to start, and waits for the end.
	waiting chan struct{}
	once    sync.Once
}

func (p *pauses) of(ref api.Ref) *pause {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.all[ref]
}

// begin returns nil when there is a pause already.
func (p *pauses) begin(ref api.Ref) *pause {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.all[ref] != nil {
		return nil
	}
	mine := &pause{over: make(chan struct{}), waiting: make(chan struct{})}
	p.all[ref] = mine
	return mine
}

func (p *pauses) end(ref api.Ref) {
	p.mu.Lock()
	defer p.mu.Unlock()
	close(p.all[ref].over)
	delete(p.all, ref)
}

// wait returns at the end of the pause; nil is none.
func (p *pause) wait(ctx context.Context) error {
	if p == nil {
		return nil
	}
	p.once.Do(func() { close(p.waiting) })
	select {
	case <-p.over:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// WhileAtRest calls f while nothing of an instance runs here. An instance that runs sleeps meanwhile,
// with its data, and is started again afterwards; requests for it wait.
func (a *Agent) WhileAtRest(ctx context.Context, ref api.Ref, f func() error) error {
	select {
	case <-a.recovered:
	case <-ctx.Done():
		return api.Errorf(api.CodeTimeout, "stop %s for a moment: %w", ref, context.Cause(ctx))
	}
	p := a.pauses.begin(ref)
	if p == nil {
		return api.Errorf(api.CodeConflict, "stop %s for a moment: somebody else works on its data", ref)
	}
	if a.commands.any(ref) {
		a.pauses.end(ref)
		return api.Errorf(api.CodeConflict, "stop %s for a moment: a command of 'ten exec' works on its data: try again when it has ended", ref)
	}
	a.stirs.add(ref)
	o, _ := a.Observed(ref)
	asg, _ := a.cfg.Specs.Assignment(ref)
	waits := o.State == api.StatePending || o.State == api.StateStopping && asg.Fenced
	ran := (waits || o.State.Live() && o.State != api.StateStopping) && !a.AtRest(ref)
	if ran {
		a.reports.hold(ref)
	}
	defer func() {
		a.pauses.end(ref)
		if ran { // requests that waited have started it by now
			a.logError("not started again", ref, a.post(ref, (*supervisor).resume))
			a.reports.release(ref)
		} else {
			a.logError("not looked at again", ref, a.post(ref, (*supervisor).reportNoData))
		}
	}()
	if err := a.putToRest(ctx, ref, p); err != nil {
		return err
	}
	unlock, err := a.transfers.dirs.Lock(ctx, ref)
	if err != nil {
		return err
	}
	defer unlock()
	if err := a.undo(ctx, ref); err != nil {
		return err
	}
	a.changes.touch(ref)
	return f()
}

// resume starts an instance again after a pause. Behind a fence, where a wake is refused, the instance
// waits for the lease.
func (s *supervisor) resume() {
	if !s.m.Fenced {
		s.handleBecause(onWake, motive{why: "the work on its data is done"})
	} else if s.m.Want == api.DesiredRunning {
		s.handle(onWantRunning, "")
	}
}

// putToRest puts an instance to sleep, unless it is at rest. It also returns when the instance wants to
// start and waits for the end of p.
func (a *Agent) putToRest(ctx context.Context, ref api.Ref, p *pause) error {
	if a.AtRest(ref) {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var err error
	asleep := make(chan struct{})
	go func() {
		defer close(asleep)
		err = a.ask(Because(ctx, "ten works on its data"), ref, onSleep)
	}()
	select {
	case <-asleep:
		return err
	case <-p.waiting:
		cancel()
		<-asleep
		return nil
	}
}
