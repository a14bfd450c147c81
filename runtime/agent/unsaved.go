package agent

import "github.com/tenement-fleet/tenement/api"

func rests(s api.State) bool { return s == api.StateAsleep || s == api.StateStopped }

// announce makes an observation known. An instance that has just come to rest shows as stopping until its
// replicas have its data. Only the report waits, so a request wakes the instance meanwhile.
func (s *supervisor) announce(r api.Report) {
	a, old := s.agent, s.observed.Load()
	if old != nil && !rests(old.State) && rests(r.Observed.State) && s.m.Service.StorageReplicas > 0 && a.cfg.AwaitReplica != nil {
		if later := a.reports.postpone(r); later != nil {
			defer a.wg.Go(func() { // AwaitReplica must find the observation
				a.cfg.AwaitReplica(a.ctx, r.Ref)
				a.reports.saved(later)
			})
		}
	}
	s.observed.Store(&r.Observed)
	a.reports.put(r)
}

// Shown is [Agent.Observed] as users see it. The state is stopping while [Agent.AwaitsReplica] holds.
func (a *Agent) Shown(ref api.Ref) (api.Observed, bool) {
	o, ok := a.Observed(ref)
	if rests(o.State) && a.AwaitsReplica(ref) {
		o.State = api.StateStopping
	}
	return o, ok
}

// AwaitsReplica reports whether the report that an instance rests waits for [Config.AwaitReplica].
func (a *Agent) AwaitsReplica(ref api.Ref) bool {
	a.reports.mu.Lock()
	defer a.reports.mu.Unlock()
	return a.reports.unsaved[ref] != nil
}

// postpone returns the argument for saved, or nil if nothing is reported any more.
func (r *reports) postpone(report api.Report) *api.Report {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.muted {
		return nil
	}
	r.unsaved[report.Ref] = &report
	return &report
}

// saved sends a postponed report, unless the instance has woken or gone since.
func (r *reports) saved(report *api.Report) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.unsaved[report.Ref] != report {
		return
	}
	delete(r.unsaved, report.Ref)
	if _, held := r.held[report.Ref]; held {
		r.held[report.Ref] = report
	} else {
		r.pending[report.Ref] = *report
	}
	r.rouse()
}
