package agent

import (
	"context"
	"errors"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// turnState is what a supervisor knows about its instance's way to another revision.
type turnState struct {
	queuedFor *api.Service // what the pending instance waits to start
	unfetched error        // why its bundle is not here
	// incomplete is the assignment's. settings is the SettingsRevision that needs no restart, and
	// seenSettings the one that was looked at last.
	incomplete             error
	settings, seenSettings uint64

	readying string // the specSum for which readyToRoll works in the background
	readied  string // the specSum for which it has finished
	delay    string // why the program goes on although it is outdated
	endDelay context.CancelFunc

	// proving: a sleeper was started only to prove a revision. visited is nil until it serves.
	proving  bool
	visited  func() bool
	provedAt time.Time // when it may sleep again; zero until it is healthy
}

// readyToRoll reports whether an outdated program may be stopped now. It goes on serving until the new
// bundle is here, and for a while if a migration would end its commands.
func (s *supervisor) readyToRoll() bool {
	a, svc := s.agent, s.m.Service
	sum, busy := specSum(svc), svc.Migrate != "" && svc.Program() > s.revision && a.commands.useData(s.ref)
	if !s.m.Phase.serving() || s.readied == sum || !busy && a.hasBundle(s.ref, svc) {
		return true
	}
	if s.readying == sum {
		return false
	}
	s.stopReadying()
	if s.readying = sum; busy {
		s.delay = reasonCommands
	}
	s.endDelay = s.inBackground(func(ctx context.Context) {
		for _, err := a.appDir(ctx, s.ref, svc, svc.Isolation); err != nil && !unpromoted(svc); _, err = a.appDir(ctx, s.ref, svc, svc.Isolation) {
			// No rollout would give the instance its old revision back.
			s.postWhile(sum, func() { s.delay = "it keeps its old revision: " + err.Error() })
			select {
			case <-time.After(fetchRetryMax):
			case <-ctx.Done():
				return
			}
		}
		if busy {
			a.commands.awaitUsers(ctx, s.ref, min(commandPatience, stepTimeout(svc)/4))
		}
		if ctx.Err() == nil {
			s.postWhile(sum, func() { s.readied, s.spec = sum, nil })
		}
	})
	return false
}

// postWhile has f called and the assignment looked at, unless the work for that specSum was called off.
func (s *supervisor) postWhile(sum string, f func()) {
	s.post(func() {
		if s.readying == sum {
			f()
			s.sync()
		}
	})
}

// stopReadying calls off the work of readyToRoll.
func (s *supervisor) stopReadying() {
	if s.readying != "" {
		s.endDelay()
		s.readying, s.readied, s.delay, s.spec = "", "", "", nil
		s.post(s.sync) // the program may still be outdated
	}
}

// openGate lets requests reach the program, and has its answers counted for its revision.
func (s *supervisor) openGate() {
	rec := &s.run.rec
	gate, ok := s.agent.cfg.Gate.(RevisionGate)
	if !ok {
		s.agent.cfg.Gate.Open(s.ref, *rec.Endpoint)
		return
	}
	if s.proving && s.visited == nil {
		s.visited = gate.Watch(s.ref)
	}
	gate.OpenRevision(s.ref, *rec.Endpoint, rec.Program)
}

// endProving makes the instance one that is awake for good.
func (s *supervisor) endProving() {
	s.proving, s.visited, s.provedAt = false, nil, time.Time{}
	if s.run != nil && s.run.rec.Proving {
		s.run.rec.Proving = false
		s.saveRecord()
	}
}

// followProof plans the sleep of a sleeper that has proved its revision. The first instances of a
// rollout stay up for their trial.
func (s *supervisor) followProof() {
	switch svc := s.m.Service; {
	case !s.proving:
	case s.m.Phase.atRest():
		s.endProving()
	case !s.m.Phase.serving() || !s.m.Healthy:
		s.provedAt = time.Time{}
	case s.provedAt.IsZero():
		s.provedAt = s.agent.cfg.Now()
		if r := svc.Rollout; unpromoted(svc) && r.Phase != api.PhaseSleepers && r.Restores == 0 {
			s.provedAt = s.provedAt.Add(svc.RolloutRules.WithDefaults().Trial.Std())
		}
	}
}

// sleepAgain puts a sleeper back to sleep, unless a visitor has come.
func (s *supervisor) sleepAgain() {
	visited := s.visited != nil && s.visited()
	if s.endProving(); visited {
		return
	}
	if _, closed := s.agent.cfg.Gate.TryClose(s.ref, 0); closed {
		s.handleBecause(onIdle, motive{why: "it has tried the revision for a rollout"})
	}
}

// trialError is the failed start of a revision that the leader is about to take back.
type trialError struct {
	error
	svc *api.Service
}

func (e trialError) Unwrap() error { return e.error }

const (
	// wayBackWait is how long, beyond stop_timeout, requests wait for the leader to take a revision back.
	wayBackWait = 5 * time.Second
	wayBackLook = 10 * time.Millisecond
)

// Wake starts the instance unless it runs, and returns when its gate is open. However
// many call, there is one start. The error is an *api.Error: CodeNotFound; CodeFailed
// when it can't be started; CodeUnavailable when it is, or was meanwhile, stopped or put
// to sleep, or ten is closing; CodeTimeout when it accepted no connections in time, or
// ctx ended. The start goes on when ctx ends. If a revision fails in its rollout, Wake waits
// for the old one.
func (a *Agent) Wake(ctx context.Context, ref api.Ref) error {
	err := a.ask(ctx, ref, onWake)
	failure, ok := errors.AsType[trialError](err)
	if !ok {
		return err
	}
	wait, cancel := context.WithTimeout(ctx, failure.svc.StopTimeout.Std()+wayBackWait)
	defer cancel()
	for wait.Err() == nil && a.ctx.Err() == nil {
		asg, ok := a.cfg.Specs.Assignment(ref)
		if !ok {
			break
		}
		if asg.Service.Program() != failure.svc.Program() {
			return a.ask(ctx, ref, onWake)
		}
		time.Sleep(wayBackLook)
	}
	return failure.error
}
