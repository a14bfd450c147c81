package agent

import (
	"slices"
	"sync"

	"github.com/tenement-fleet/tenement/api"
)

// rolls restarts running instances whose service changed in what they are started from:
// one at a time per service, each accepting connections before the next is taken. The
// first that does not come up halts its service's roll, and the others keep running what
// they run until the service changes again.
type rolls struct {
	mu     sync.Mutex
	queues map[string][]api.Ref // by service; the first one is being rolled
}

// add queues an instance and reports whether somebody must begin to work the queue off.
func (r *rolls) add(ref api.Ref) (begin bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	q := r.queues[ref.Service]
	if len(q) > 0 && slices.Contains(q[1:], ref) {
		return false
	}
	r.queues[ref.Service] = append(q, ref)
	return len(q) == 0
}

// next drops the first of the queue, or all of it, and returns the one after.
func (r *rolls) next(service string, halt bool) (ref api.Ref, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	q := r.queues[service][1:]
	if len(q) == 0 || halt {
		delete(r.queues, service)
		return api.Ref{}, false
	}
	r.queues[service] = q
	return q[0], true
}

// roll has the instance restarted with its service's current spec, in its turn.
func (a *Agent) roll(ref api.Ref) {
	if !a.rolls.add(ref) {
		return
	}
	a.wg.Go(func() {
		for ok := true; ok; {
			err := a.ask(a.ctx, ref, onRoll)
			code := api.CodeOf(err)
			halt := code == api.CodeFailed || code == api.CodeTimeout || a.ctx.Err() != nil
			if halt && a.ctx.Err() == nil {
				a.cfg.Logger.Warn("roll halted: the changed service does not come up; its other instances keep running as they are",
					"instance", ref, "error", err)
			}
			ref, ok = a.rolls.next(ref.Service, halt)
		}
	})
}

// compareSpec applies a changed service. If something changed that the program is started from, the
// instance is restarted in its turn; one that fails is tried again at once. Everything else applies at
// once.
func (s *supervisor) compareSpec() {
	svc, settings := s.m.Service, s.instance.SettingsRevision()
	news := s.checked != svc.Revision || s.seenSettings != settings
	if s.spec == svc && !news {
		return
	}
	s.spec, s.checked, s.seenSettings = svc, svc.Revision, settings
	s.requeue()
	switch p := s.m.Phase; {
	case p == failed && news && s.m.Want == api.DesiredAsleep && unpromoted(svc):
		s.proving = true
		s.handleBecause(onRestart, s.forRollout())
	case p == failed && news:
		s.revision = min(s.revision, svc.Revision) // a sleeper's report of the revision would pass for its proof
		s.handle(onRoll, "")
	case p == backoff && news, p == ending && s.m.Next == toFailed && news:
		s.handle(onRoll, "")
	case p == asleep && onTrial(s.instance, s.revision):
		s.proving = true
		s.handleBecause(onWake, s.forRollout())
	case p.serving():
		s.idleIn(0)
		if soon := s.agent.cfg.Now().Add(svc.HealthInterval.Std()); soon.Before(s.checkAt) {
			s.checkAt = soon
		}
	}
	switch {
	case !s.outdated():
		s.stopReadying()
		if s.run != nil && s.startable() {
			s.relabel()
		}
	case !s.readyToRoll():
	case s.instance.ServiceRevision != 0 || svc.Rollout != nil || s.settings != settings:
		s.handle(onRoll, "") // the leader says when it is whose turn
	default:
		s.agent.roll(s.ref)
	}
}

// onTrial reports whether a sleeping instance has to start to show that a revision works, which it has
// not run so far.
func onTrial(i *api.Instance, ran uint64) bool { return ran < i.ServiceRevision }

// outdated reports whether the program was started from another spec than the present one.
func (s *supervisor) outdated() bool {
	return (s.launched != nil || s.run != nil) && s.startable() && s.sum != specSum(s.m.Service)
}

// startable reports whether the assignment has all that a program is started from.
func (s *supervisor) startable() bool { return s.incomplete == nil && !s.m.Service.Unbuilt() }

// relabel notes that the run is one of the present revision too.
func (s *supervisor) relabel() {
	svc, rec := s.m.Service, &s.run.rec
	s.revision, s.settings = svc.Revision, s.instance.SettingsRevision()
	if rec.Program != svc.Program() {
		rec.Program = svc.Program()
		s.saveRecord()
		if _, counts := s.agent.cfg.Gate.(RevisionGate); counts && s.m.Phase.serving() {
			s.openGate()
		}
	}
}
