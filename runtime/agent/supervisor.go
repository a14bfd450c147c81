package agent

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/agent/internal/slots"
	"github.com/tenement-fleet/tenement/runtime/limits"
)

// supervisor drives the machine of one instance: it feeds it with events and does what
// the machine says. It exists from the moment that something must be done until the
// instance is at rest.
type supervisor struct {
	agent *Agent
	ref   api.Ref

	kick chan struct{} // capacity 1
	mu   sync.Mutex
	// inbox is what others want done in the supervisor's goroutine; closed when it has none.
	inbox  []func()
	closed bool

	observed atomic.Pointer[api.Observed] // as last published

	// The rest belongs to the supervisor's goroutine.

	m        machine
	instance *api.Instance // as last seen
	spec     *api.Service  // the service that was last looked at
	checked  uint64        // and its revision
	revision uint64        // the newest one that needs no restart of the run; of a failed instance, the one that failed
	sum      string        // and its specSum
	exitCode *int          // of the last run
	hits     limits.Hits   // of the last run, as last looked at
	starved  bool          // since the look before, it had used up its CPU more often than not
	hindered string        // what holds the program back, as last looked at
	failure  string        // why the last run ended, while the next one is being started
	saidHere bool          // the last report said that the data are here
	dataHere uint64        // the generation for which its data have been fetched; reports say so
	noData   bool          // there is known to be nothing to keep, here or on the node that has its data

	startsEmpty bool // its data directory has vanished since the last start

	turnState
	motives

	run      *run
	launched chan launchResult // not nil while the driver is starting the program
	slot     bool              // holds a start slot
	turn     *slots.Turn       // the last one, for a start slot or to fetch its data

	up, down []*ticket // who waits for it to be up; to be at rest

	// An operation lasts at most as long as the phase that began it: phaseSeq tells
	// phases apart, phaseCtx ends with the phase.
	phaseSeq    uint64
	phaseCtx    context.Context //nolint:containedctx // see above
	cancelPhase context.CancelFunc
	cancelFetch context.CancelFunc // never nil
	phaseBegan  time.Time

	checkAt, idleAt time.Time // zero never
	timer           *time.Timer
}

// ticket is a caller who waits.
type ticket struct {
	ctx    context.Context //nolint:containedctx // to tell who still waits
	answer chan error      // capacity 1
}

func newSupervisor(a *Agent, ref api.Ref, asg api.Assignment) *supervisor {
	a.stirs.add(ref)
	o := a.observedNow(ref)
	s := &supervisor{
		agent:    a,
		ref:      ref,
		kick:     make(chan struct{}, 1),
		m:        machineAtRest(asg, o),
		instance: asg.Instance,
		timer:    time.NewTimer(time.Hour),

		cancelFetch: func() {},
	}
	if o != nil {
		s.revision, s.exitCode, s.noData = o.ServiceRevision, o.ExitCode, o.NoData
		if i := asg.Instance; i != nil && i.ServiceRevision != 0 && o.State == api.StateStarting {
			s.revision = 0 // a start that was cut off has proved nothing
		}
		s.settings, s.seenSettings = o.SettingsRevision, o.SettingsRevision
		s.observed.Store(o)
	} else if i := asg.Instance; i != nil && a.dataOn(i) == "" {
		s.noData = a.cfg.Storage.NoData(ref) // or its node could be lost before its first run tells
	}
	if s.m.Phase == failed {
		s.checked = s.revision
	}
	s.beginPhase()
	return s
}

// post has the supervisor's goroutine call f; false when that has ended.
func (s *supervisor) post(f func()) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return false
	}
	s.inbox = append(s.inbox, f)
	select {
	case s.kick <- struct{}{}:
	default:
	}
	return true
}

func (s *supervisor) takeInbox() []func() {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := s.inbox
	s.inbox = nil
	return all
}

func (s *supervisor) execute() {
	defer s.timer.Stop()
	defer func() { s.cancelPhase() }()
	for !s.retire() {
		s.setTimer()
		var exited <-chan struct{}
		if s.run != nil && s.run.proc != nil {
			exited = s.run.proc.Done()
		}
		select {
		case <-s.agent.ctx.Done():
			s.detach()
			return
		case <-s.kick:
			for _, f := range s.takeInbox() {
				f()
			}
		case r := <-s.launched:
			if s.agent.ctx.Err() != nil { // a start that Close has cut off is no failure: detach takes it
				s.launched <- r
				continue
			}
			s.onLaunched(r)
		case <-exited:
			s.onExited()
		case <-s.timer.C:
			s.tick()
		}
	}
}

// retire ends the supervisor of an instance at rest, unless there is more to do.
func (s *supervisor) retire() bool {
	if !s.m.Phase.atRest() {
		return false
	}
	s.agent.mu.Lock()
	defer s.agent.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.inbox) > 0 {
		return false
	}
	s.closed = true
	delete(s.agent.supervisors, s.ref)
	return true
}

// detach ends the supervisor and leaves the program running for the next ten.
func (s *supervisor) detach() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.cancelPhase()
	if s.launched != nil {
		r := <-s.launched
		s.run = r.run
		if r.err != nil {
			s.agent.putAway(s.ref, s.run, false, false)
		}
	}
	if s.run != nil && s.run.proc != nil {
		s.run.proc.Release()
	}
}

// handle hands the machine an event and takes the actions that it returns.
func (s *supervisor) handle(ev event, detail string) {
	now := s.agent.cfg.Now()
	before := s.m
	next, actions := before.step(ev, detail, now)
	s.m = next
	if next.Phase != before.Phase {
		s.changePhase(before.Phase, now)
	}
	s.record(&before, ev, detail, now)
	s.agent.metrics.restarts.Add(float64(next.Restarts - before.Restarts))
	if next.Purge && !before.Purge {
		s.agent.logError("data not marked for removal", s.ref, s.agent.ephemeral.condemned.set(s.ref, true))
	}
	for _, a := range actions {
		s.do(a, ev)
	}
	s.saveSleepIntent()
	s.followProof()
	s.publish()
	if next.Phase.idle() || next.Phase.serving() {
		s.down = answerAll(s.down, nil)
	}
}

func (s *supervisor) beginPhase() {
	s.phaseSeq++
	s.phaseBegan = s.agent.cfg.Now()
	s.phaseCtx, s.cancelPhase = context.WithCancel(s.agent.ctx)
}

func (s *supervisor) changePhase(from phase, now time.Time) {
	to := s.m.Phase
	if name, ok := startPhases[[2]phase{from, to}]; ok {
		s.agent.metrics.phases.WithLabelValues(name).Observe(now.Sub(s.phaseBegan).Seconds())
		if tell := s.agent.cfg.StartPhase; tell != nil {
			tell(s.ref, name, s.phaseBegan, now)
		}
	}
	s.cancelPhase()
	s.beginPhase()
	s.stopReadying()
	if to != launching && to != starting {
		s.releaseSlot()
	}
	if to == backoff {
		s.failure = s.m.Reason
	} else if to != pending && to != launching && to != starting {
		s.failure = ""
	}
	if to == failed {
		s.revision, s.settings = s.m.Service.Revision, s.instance.SettingsRevision() // a later one is a reason to try again
	}
	if !to.serving() {
		s.checkAt, s.idleAt = time.Time{}, time.Time{}
	} else if !from.serving() {
		s.idleIn(s.m.Service.IdleTimeout.Std())
	}
	level := slog.LevelDebug
	if to == backoff || to == failed || to == unhealthy || to == stopped && s.m.Reason != "" {
		level = slog.LevelWarn // the operator's to know
	}
	s.agent.cfg.Logger.Log(s.phaseCtx, level, "instance "+to.String(), "instance", s.ref, "from", from.String(), "reason", s.m.Reason)
}

// during does work in the background while the present phase lasts. If it still lasts then, the
// supervisor's goroutine calls what work returned.
func (s *supervisor) during(work func(ctx context.Context) (then func())) {
	seq := s.phaseSeq
	s.inBackground(func(ctx context.Context) {
		then := work(ctx)
		s.post(func() {
			if s.phaseSeq == seq {
				then()
			}
		})
	})
}

// inBackground does work in a goroutine of the agent's. ctx ends with the present phase or with cancel,
// not with any context of the caller's.
//
//nolint:contextcheck // see above
func (s *supervisor) inBackground(work func(ctx context.Context)) (cancel context.CancelFunc) {
	ctx, cancel := context.WithCancel(s.phaseCtx)
	s.agent.wg.Go(func() {
		defer cancel()
		work(ctx)
	})
	return cancel
}

func (s *supervisor) setTimer() {
	var next time.Time
	for _, t := range []time.Time{s.m.Deadline, s.checkAt, s.idleAt, s.provedAt} {
		if !t.IsZero() && (next.IsZero() || t.Before(next)) {
			next = t
		}
	}
	if next.IsZero() {
		s.timer.Stop()
		return
	}
	s.timer.Reset(next.Sub(s.agent.cfg.Now()))
}

// due reports whether t has come.
func due(t, now time.Time) bool { return !t.IsZero() && !t.After(now) }

func (s *supervisor) tick() {
	now := s.agent.cfg.Now()
	if due(s.m.Deadline, now) {
		s.handle(onDeadline, s.noteCutShort(s.whyLate()))
	}
	if due(s.checkAt, now) {
		s.checkAt = time.Time{}
		s.check()
	}
	if due(s.provedAt, now) {
		s.sleepAgain()
	}
	if due(s.idleAt, now) {
		s.idleAt = time.Time{}
		s.tryIdle()
	}
}

// idleIn asks whether the instance is idle after d; never when it may not sleep.
func (s *supervisor) idleIn(d time.Duration) {
	s.idleAt = time.Time{}
	if s.m.Service.IdleTimeout > 0 {
		s.idleAt = s.agent.cfg.Now().Add(d)
	}
}

func (s *supervisor) tryIdle() {
	wait, closed := s.agent.cfg.Gate.TryClose(s.ref, s.m.Service.IdleTimeout.Std())
	if closed {
		s.handle(onIdle, "")
		return
	}
	s.idleIn(max(wait, 10*time.Millisecond))
}

// sync takes in what is desired now.
func (s *supervisor) sync() {
	asg, ok := s.agent.cfg.Specs.Assignment(s.ref)
	if !ok {
		if s.m.Want != wantGone {
			s.m.Moved = s.agent.cfg.Specs.Exists(s.ref)
			s.handle(onWantGone, "")
		}
		return
	}
	before := s.instance
	s.instance, s.m.Service, s.incomplete = asg.Instance, asg.Service, asg.Incomplete
	s.recordFence()
	if asg.Fenced && !s.m.Fenced {
		s.handle(onFenced, "")
	}
	if want := asg.Instance.Desired; want != s.m.Want {
		s.endProving()
		s.handle(wantEvent(want), "")
	}
	s.syncData(before)
	if !asg.Fenced && s.m.Fenced {
		s.handle(onUnfenced, "")
	}
	s.compareSpec()
	s.publish()
}

func wantEvent(d api.Desired) event {
	switch d {
	case api.DesiredAsleep:
		return onWantAsleep
	case api.DesiredStopped:
		return onWantStopped
	default:
		return onWantRunning
	}
}

// ask hands the machine an event whose outcome somebody waits for.
func (s *supervisor) ask(t *ticket, ev event) {
	s.sync()
	if ev == onRoll && !s.outdated() {
		t.answer <- nil
		return
	}
	if ev != onRoll {
		s.endProving()
	}
	if ev == onSleep || ev == onStop {
		s.down = append(s.down, t)
	} else {
		if len(s.up) == cap(s.up) { // who gave up should not pile up
			s.up = slices.DeleteFunc(s.up, func(t *ticket) bool { return t.ctx.Err() != nil })
		}
		s.up = append(s.up, t)
		if s.turn != nil {
			s.turn.Hurry()
		}
	}
	before := s.m.Phase
	s.handleFor(t.ctx, ev)
	if ev == onWake && before.atRest() && s.m.Phase == pending {
		s.agent.countWake(s.ref)
	}
}

func answerAll(tickets []*ticket, err error) []*ticket {
	for _, t := range tickets {
		t.answer <- err
	}
	return nil
}

// answer answers everybody who waits for the instance to be up.
func (s *supervisor) answer(a action) {
	if len(s.up) == 0 {
		return
	}
	var err error
	if a.code != "" {
		e := api.Errorf(a.code, "start %s: %s", s.ref, s.reasonFor(a.code))
		e.RetryAfter = api.Duration(a.after)
		err = e
		if svc := s.m.Service; deployed(svc) && unpromoted(svc) && (a.code == api.CodeFailed || a.code == api.CodeTimeout) {
			err = trialError{e, svc}
		}
	}
	s.publish() // who is answered may ask for the state at once
	s.up = answerAll(s.up, err)
}

// reasonFor says why nobody gets what he waits for.
func (s *supervisor) reasonFor(code api.Code) string {
	switch {
	case code == api.CodeNotFound:
		return "it was removed"
	case code == api.CodeUnavailable && s.m.Want == wantGone:
		return "it has moved to another node"
	case code == api.CodeUnavailable && s.m.Fenced:
		return reasonFenced
	case code == api.CodeUnavailable && s.m.Want == api.DesiredStopped:
		return "it is stopped"
	case code == api.CodeUnavailable:
		return "it was put to sleep meanwhile"
	default:
		return cmp.Or(s.m.Reason, "it ended before it accepted connections")
	}
}

// publish reports what is observed, if it has changed.
func (s *supervisor) publish() {
	if s.m.Phase == gone {
		s.agent.reports.forget(s.ref)
		return
	}
	o := &api.Observed{
		State: s.m.state(), Reason: joinReasons(s.m.Reason, s.delay), Restarts: s.m.Restarts, ExitCode: s.exitCode,
		Since: s.m.Since, ServiceRevision: s.revision, SettingsRevision: s.settings,
		Desired: s.m.Want, Unable: s.m.unable(), NoData: s.noData,
	}
	if s.run != nil && s.m.DataOn == "" {
		o.NoData = s.run.noData.Load()
	}
	if o.Reason == "" && s.failure != "" {
		o.Reason = "last time: " + s.failure
	}
	o.NoData = o.NoData && !s.agent.commands.any(s.ref)
	if s.m.Want == wantGone {
		o.Desired = ""
	}
	if s.instance != nil {
		o.Generation = s.instance.Generation
	}
	o.OOMKills, o.PidsRefused, o.Throttled = s.hits.OOMKills, s.hits.PidsRefused, s.starved
	if r := s.run; r != nil && r.proc != nil {
		o.PID, o.Isolation, o.Reason = r.proc.Handle().PID, r.rec.Driver, joinReasons(o.Reason, joinReasons(s.hindered, r.note))
		if s.m.Phase.serving() {
			o.Endpoint, o.Healthy = r.rec.Endpoint, s.m.Healthy
		}
	}
	r := api.Report{Ref: s.ref, Observed: *o, DataHere: s.dataHere != 0 && s.dataHere == o.Generation}
	if old := s.observed.Load(); old != nil && reflect.DeepEqual(old, o) && r.DataHere == s.saidHere {
		return
	}
	s.saidHere = r.DataHere
	s.announce(r)
}

// complain logs an event that can't be.
func (s *supervisor) complain(ev event) {
	s.agent.cfg.Logger.Error("impossible event", "instance", s.ref, "phase", s.m.Phase, "event", ev,
		"error", fmt.Sprintf("%s while %s", ev, s.m.Phase))
}
