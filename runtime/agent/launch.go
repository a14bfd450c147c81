package agent

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/agent/internal/records"
	"github.com/tenement-fleet/tenement/runtime/bundle"
	"github.com/tenement-fleet/tenement/runtime/driver"
	"github.com/tenement-fleet/tenement/runtime/limits"
	"github.com/tenement-fleet/tenement/runtime/network"
)

// run is one run of a program: from before its start until everything is put away.
type run struct {
	rec  records.Record
	proc driver.Process // nil unless it runs
	// noData is set while the run is known to have stored nothing; stored is called when it has.
	noData atomic.Bool
	stored func()
	empty  bool // it began without data
	// freezes counts freezes and thaws, so it is odd while the program is frozen.
	freezes atomic.Uint64

	network *network.Network // nil unless it has a private one

	began     time.Time
	endView   func() // see refreshView
	refusal   string // see supervisor.refusal
	unhealthy string // why the program of a trial has not passed its check

	commandChecks commandChecks

	// An adopted run has none of these.
	svc   *api.Service
	spec  driver.Spec
	app   app
	short []form
	note  string // why data of the original were not moved
}

// launchResult is a started program; or why it was not started, and what is left of the attempt.
type launchResult struct {
	run *run
	err error
}

// do takes one action. Whatever may block goes on in another goroutine.
func (s *supervisor) do(a action, ev event) {
	switch a.do {
	case doGate:
		if a.gate == gateOpen {
			s.openGate()
		} else {
			s.agent.moveGate(s.ref, a.gate, api.Endpoint{})
		}
	case doFetch:
		s.fetch()
	case doQueue:
		s.queue()
	case doLaunch:
		s.launch()
	case doAwait:
		s.await()
	case doCheck:
		s.checkIn(a.after)
	case doDrain:
		s.drain()
	case doTerminate:
		s.signal("terminate", s.terminate)
	case doKill:
		s.signal("kill", s.run.proc.Kill)
	case doPutAway:
		s.putAway(a.purge)
	case doAnswer:
		s.answer(a)
	case doComplain:
		s.complain(ev)
	}
}

// launch has the program started; the answer comes through s.launched.
func (s *supervisor) launch() {
	s.noteVanished()
	svc, fit, err := s.m.Service, s.fitting(), cmp.Or(s.incomplete, s.unfetched)
	s.revision, s.sum, s.checked, s.hits = svc.Revision, specSum(svc), svc.Revision, limits.Hits{}
	s.hindered, s.settings = "", s.instance.SettingsRevision()
	rec := records.Record{
		Ref: s.ref, BootID: s.agent.cfg.BootID, Start: rand.Text(), Driver: svc.Isolation,
		ServiceRevision: svc.Revision, SpecSum: s.sum, StopTimeout: svc.StopTimeout,
		Restarts: s.m.Restarts, Recent: s.m.Recent, Ephemeral: !svc.Persist(), Fence: needsLease(svc), Program: svc.Program(),
	}
	answer := make(chan launchResult, 1)
	s.launched = answer
	s.inBackground(func(ctx context.Context) {
		r := s.newRun(rec)
		if err == nil {
			r.rec.Trial, err = fit.run(ctx)
		}
		if err == nil {
			err = s.agent.launch(ctx, svc, r)
		}
		answer <- launchResult{run: r, err: err}
	})
}

func (s *supervisor) onLaunched(r launchResult) {
	s.launched, s.run = nil, r.run
	s.m.Short = api.IsShortage(r.err) || errors.Is(r.err, syscall.EAGAIN) // a shortage of processes
	s.m.Trial, s.m.Own, s.run.rec.Proving = r.run.rec.Trial || s.unfetched != nil, r.run.rec.Trial || s.incomplete != nil, s.proving
	if s.proving {
		s.saveRecord()
	}
	if s.m.Phase == launching {
		s.m.Reason = "" // the last step of its fitting
	}
	detail := ""
	s.recordFence() // it may have changed meanwhile
	if r.err != nil {
		s.agent.cfg.Logger.Warn("start failed", "instance", s.ref, "error", r.err)
		detail = strings.TrimPrefix(r.err.Error(), "start "+s.ref.String()+": ") // which those who show it say
	}
	if errors.Is(r.err, errFenced) {
		s.sync() // as soon as that is known, nothing else is to be said of the start
	}
	switch {
	case r.err == nil:
		if s.startsEmpty && s.run.empty {
			s.run.note = joinReasons(reasonVanished, s.run.note)
		}
		if why := s.agent.cutShort(s.m.Service, s.run); why != "" {
			s.run.note = joinReasons(why, s.run.note)
			s.agent.tellCutShort(s.ref)
		}
		s.exitCode, s.startsEmpty = nil, false
		s.refreshView()
		s.handle(onStarted, "")
	case errors.Is(r.err, driver.ErrUnsupported), errors.Is(r.err, bundle.ErrArchitecture):
		s.handle(onStartRefused, detail)
	default:
		s.handle(onStartFailed, detail)
	}
}

// launch prepares and starts the program of a run. The record is on disk before the program exists.
// After a failure, putAway frees what is left.
func (a *Agent) launch(ctx context.Context, svc *api.Service, r *run) error {
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("prepare program: %w", err)
	}
	ref := r.rec.Ref
	drv, err := a.driverOf(ctx, svc)
	if err != nil {
		return err
	}
	r.rec.Driver = drv.Name()
	if r.app, err = a.appOf(ctx, ref, svc, &r.rec); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, svc.StartupTimeout.Std())
	defer cancel()
	if err := a.takePort(svc, r); err != nil {
		return err
	}
	unlock, err := a.transfers.dirs.Lock(ctx, ref) // a fetch that was called off may not have ended yet
	if err != nil {
		return fmt.Errorf("prepare program: %w", err)
	}
	defer unlock()
	if err := a.prepareData(ctx, ref, svc); err != nil {
		return err
	}
	spec, err := a.prepareProgram(svc, drv, r)
	if spec.Cgroup != nil {
		defer spec.Cgroup.Close() //nolint:errcheck // a directory
	}
	if err != nil {
		return err
	}
	if err := a.records.Save(&r.rec); err != nil {
		return err
	}
	spec.Stdout, spec.Stderr, err = a.cfg.Output.Open(ref)
	if err != nil {
		return fmt.Errorf("capture output: %w", err)
	}
	proc, err := a.start(ctx, drv, svc, spec, &r.rec)
	err = errors.Join(err, spec.Stdout.Close(), spec.Stderr.Close())
	if proc == nil {
		return err
	}
	r.proc = proc
	a.killIfFenced(r)
	handle := proc.Handle()
	r.rec.Handle = &handle
	if err := a.records.Save(&r.rec); err != nil {
		// The intent is on disk: the next ten would find the process by its Start.
		a.cfg.Logger.Error("handle not recorded", "instance", ref, "error", err)
	}
	return nil
}

// prepareProgram puts the instance's data in place and returns what the driver is to start. The caller
// closes spec.Cgroup, also after an error.
func (a *Agent) prepareProgram(svc *api.Service, drv driver.Driver, r *run) (spec driver.Spec, err error) {
	ref := r.rec.Ref
	p, err := a.prepare(ref, svc, r.rec.Port)
	if err != nil {
		return spec, err
	}
	r.rec.Socket, p.app = p.pinned, r.app
	if r.note, err = a.moveOriginal(ref, svc, p); err != nil {
		return spec, fmt.Errorf("move data of the original tenement: %w", err)
	} else if r.note != "" {
		a.cfg.Logger.Warn(r.note, "instance", ref)
	}
	a.watchData(r)
	if spec, err = a.spec(ref, svc, p, r.rec.Start); err == nil {
		err = a.confine(ref, svc, p, drv, &spec)
	}
	if err == nil {
		err = a.seedWritable(svc, p, &spec)
	}
	if err != nil {
		return spec, fmt.Errorf("prepare program: %w", err)
	}
	enterNetwork(&spec, r.network)
	a.checkStart(svc, p, drv, &spec)
	r.svc, r.spec, r.short = svc, spec, p.short
	return spec, nil
}

// start starts a program, and ends it again if its limits can't be applied.
func (a *Agent) start(ctx context.Context, drv driver.Driver, svc *api.Service, spec driver.Spec, r *records.Record) (driver.Process, error) {
	if a.lacksLease(r) {
		return nil, errFenced
	}
	proc, err := drv.Start(ctx, spec)
	if err != nil {
		return nil, err
	}
	if err := a.cfg.Limits.Tighten(r.Ref, svc); err != nil {
		_ = proc.Kill() // what can't be killed is waited for
		<-proc.Done()
		proc.Release()
		return nil, err
	}
	return proc, nil
}

// prepareData makes the data directory. Data that were to be removed go first.
func (a *Agent) prepareData(ctx context.Context, ref api.Ref, svc *api.Service) error {
	if svc.StorageReplicas > 0 && a.cfg.Storage.NoData(ref) {
		if err := a.cfg.CheckMissing(ctx, ref); err != nil {
			return err
		}
	}
	if err := a.transfers.setKnown(ref); err != nil { // what is written from now on must not pass for a copy
		return fmt.Errorf("prepare program: %w", err)
	}
	if a.ephemeral.condemned.has(ref) { // it could not be removed when it should have been
		if err := a.purge(ref); err != nil {
			return err
		}
	}
	if err := a.ephemeral.marked.set(ref, !svc.Persist()); err != nil {
		return err
	}
	if a.commands.useData(ref) { // Prepare may replace the directory
		return nil
	}
	return a.cfg.Storage.Prepare(ctx, ref, svc)
}

// await waits until the program accepts connections.
func (s *supervisor) await() {
	r, rec, svc := s.run, s.run.rec, s.m.Service
	listening := s.listening()
	s.during(func(ctx context.Context) func() {
		ep, err := listening(ctx)
		for api.IsShortage(err) && ctx.Err() == nil {
			s.agent.logShortage(s.ref, err)
			select {
			case <-time.After(shortPause):
				ep, err = listening(ctx)
			case <-ctx.Done():
			}
		}
		if err == nil && rec.Trial {
			err = s.judge(ctx, r, svc, rec, ep)
		}
		return func() {
			if err != nil { // startup_timeout does the rest
				s.agent.cfg.Logger.Error("readiness unknown", "instance", s.ref, "error", err)
				return
			}
			s.run.rec.Endpoint, s.run.rec.Trial = &ep, false
			s.agent.logError("data directory not marked", s.ref, s.agent.markForms(s.ref, s.run.short))
			s.handle(onReady, "")
			s.saveRecord()
		}
	})
}

// shortPause is the time between two attempts while ten lacks something.
const shortPause = 100 * time.Millisecond

// logShortage says, now and then, that ten could not find out how an instance does, because ten itself
// lacks something.
func (a *Agent) logShortage(ref api.Ref, err error) {
	a.metrics.unknown.Inc()
	a.shortages.Do(func() {
		a.cfg.Logger.Error("ten lacks what it takes to look after instances, which are taken to be as before", "instance", ref, "error", err)
	})
}

// checkIn has the health checked after d, give or take a tenth, so that instances that
// were started together are not checked together for ever.
func (s *supervisor) checkIn(d time.Duration) {
	if d > 0 {
		d = time.Duration(float64(d) * (0.9 + 0.2*s.agent.cfg.Random()))
	}
	s.checkAt = s.agent.cfg.Now().Add(max(d, 0))
}

func (s *supervisor) check() {
	r, rec, svc := s.run, s.run.rec, s.m.Service
	s.during(func(ctx context.Context) func() {
		err := s.checkThawed(ctx, r, *rec.Endpoint, svc.Health)
		if err == nil {
			err = s.agent.checkByCommand(ctx, r, svc, rec)
		}
		hits, hindered := s.agent.cfg.Limits.Hits(s.ref), s.agent.cfg.Hindrance(s.ref)
		return func() {
			s.hindered = joinReasons(hindered, s.refusal())
			s.recordHits(hits)
			switch {
			case err == nil:
				s.handle(onHealthOK, "")
			case api.IsShortage(err): // what ten could not find out changes nothing
				s.agent.logShortage(s.ref, err)
				s.checkIn(s.m.Service.HealthInterval.Std())
			default:
				s.handle(onHealthFailed, err.Error())
			}
		}
	})
}

func (s *supervisor) drain() {
	bound := s.m.Service.StopTimeout.Std()
	s.during(func(ctx context.Context) func() {
		ctx, cancel := context.WithTimeout(ctx, bound)
		defer cancel()
		err := s.agent.cfg.Gate.Drain(ctx, s.ref)
		return func() {
			if err != nil {
				s.agent.cfg.Logger.Info("requests cut off", "instance", s.ref, "error", err)
			}
			s.handle(onDrained, "")
		}
	})
}

func (s *supervisor) signal(what string, send func() error) {
	if err := send(); err != nil {
		s.agent.cfg.Logger.Error("signal not sent", "instance", s.ref, "signal", what, "error", err)
	}
}

// onExited takes in the end of the process and its group.
func (s *supervisor) onExited() {
	exit := s.run.proc.Exit()
	s.run.proc.Release()
	s.run.proc = nil
	s.exitCode = nil
	s.recordHits(s.agent.cfg.Limits.Hits(s.ref))
	if exit.Known {
		code := exit.Code
		s.exitCode = &code
	}
	why := hitReason(s.m.Service, s.hits)
	switch {
	case why != "":
		s.handle(onExitFailed, why)
	case exit.Success() && s.m.Phase == starting:
		s.handle(onExitOK, joinReasons(reasonBackground, s.cause()))
	case exit.Success() && s.m.Phase == running && s.agent.cfg.Now().Sub(s.phaseBegan) < time.Second:
		s.handle(onExitOK, "ended with exit code 0 as soon as it listened; if it went to the background: a program has to stay in the foreground")
	case exit.Success():
		s.handle(onExitOK, "ended with exit code 0")
	case !exit.Known:
		s.handle(onExitUnknown, "ended while ten could not see how")
	case exit.Signal != 0:
		s.handle(onExitFailed, fmt.Sprintf("ended by signal %d (%s)", int(exit.Signal), exit.Signal))
	default:
		why = withObstacle(fmt.Sprintf("ended with exit code %d", exit.Code), s.cause())
		s.handle(onExitFailed, joinReasons(why, s.agent.cfg.Hindrance(s.ref)))
	}
}

// putAway frees what the run held, also after a start that failed.
func (s *supervisor) putAway(purge bool) {
	r, removed := s.run, s.m.Next == toGone
	ran := r != nil && r.rec.Handle != nil
	if r != nil && s.m.DataOn == "" {
		if s.noData = r.noData.Load(); ran && !removed {
			s.noteVanished()
		}
	}
	s.run = nil
	s.during(func(context.Context) func() {
		s.agent.putAway(s.ref, r, purge, removed)
		noData := s.agent.noData(s.ref, ran) // it may have stored something at its end
		return func() {
			if s.m.DataOn == "" {
				s.noData = noData
			}
			s.handle(onEnded, "")
		}
	})
}

// putAway frees what a run held; r is nil when there was none.
func (a *Agent) putAway(ref api.Ref, r *run, purge, removed bool) {
	a.cfg.Storage.UnwatchData(ref)
	if purge { // before the record goes, by which the next ten would know of the run
		a.logError("commands not ended", ref, a.commands.end(a.ctx, ref, errCommandPurged))
		a.logError("data not removed", ref, a.purge(ref))
	}
	a.logError("cgroup not removed", ref, a.cfg.Limits.Remove(ref))
	if r != nil {
		r.endView()
		a.logError("output not captured to the end", ref, a.cfg.Output.Close(ref))
		if r.rec.Socket != "" {
			a.logError("socket not removed", ref, a.removeSocket(ref, r.rec.Socket))
		}
		a.freePort(r)
		a.logError("record not removed", ref, a.records.Remove(&r.rec))
	}
	a.logError("data not restored", ref, a.undoEnded(ref))
	if removed {
		a.logError("writable layer not removed", ref, a.removeLayer(ref))
		a.logError("half fetched data not removed", ref, a.transfers.forget(a.ctx, ref))
		a.logError("socket not removed", ref, a.removeSocketDir(ref))
	}
}

// purge removes an instance's data.
func (a *Agent) purge(ref api.Ref) error {
	if err := errors.Join(a.dropChange(ref), a.cfg.Storage.Remove(dataPath(ref))); err != nil {
		return fmt.Errorf("remove data: %w", err)
	}
	return a.ephemeral.removed(ref)
}

// saveSleepIntent records whether the process is being put to sleep, so that a ten that is started
// meanwhile does not take its end for a crash.
func (s *supervisor) saveSleepIntent() {
	if s.run == nil || s.run.proc == nil {
		return
	}
	toSleep := (s.m.Phase == draining || s.m.Phase == terminating) && s.m.Next == toAsleep
	if toSleep != s.run.rec.ToSleep {
		s.run.rec.ToSleep = toSleep
		s.saveRecord()
	}
}

func (s *supervisor) saveRecord() {
	if s.run == nil || s.run.proc == nil {
		return
	}
	if err := s.agent.records.Save(&s.run.rec); err != nil {
		s.agent.cfg.Logger.Error("run not recorded", "instance", s.ref, "error", err)
	}
}
