package agent

import (
	"maps"
	"sync"

	"github.com/tenement-fleet/tenement/api"
)

// stirs holds the instances whose data may have changed: a program, a command or a pause has begun.
type stirs struct {
	mu  sync.Mutex
	all map[api.Ref]uint64 // counts the beginnings
}

func (s *stirs) add(ref api.Ref) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all == nil {
		s.all = map[api.Ref]uint64{}
	}
	s.all[ref]++
}

// Stirred reports whether the next [Agent.TakeStirred] will name an instance.
func (a *Agent) Stirred(ref api.Ref) bool {
	a.stirs.mu.Lock()
	defer a.stirs.mu.Unlock()
	return a.stirs.all[ref] > 0
}

// TakeStirred returns the instances whose data may have changed since the last call, or may be
// changing. An instance that has come to rest is named once more.
func (a *Agent) TakeStirred() (refs []api.Ref) {
	a.stirs.mu.Lock()
	all := maps.Clone(a.stirs.all)
	a.stirs.mu.Unlock()
	for ref, seen := range all {
		refs = append(refs, ref)
		if !a.AtRest(ref) || a.pauses.of(ref) != nil {
			continue
		}
		a.stirs.mu.Lock()
		if a.stirs.all[ref] == seen {
			delete(a.stirs.all, ref)
		}
		a.stirs.mu.Unlock()
	}
	return refs
}

// PIDs returns the first process of each instance that has one.
func (a *Agent) PIDs() map[api.Ref]int {
	out := map[api.Ref]int{}
	for ref, o := range a.live() {
		if o.PID != 0 {
			out[ref] = o.PID
		}
	}
	return out
}

// countWake counts a wake in the metrics, and for the instance if the gate counts those.
func (a *Agent) countWake(ref api.Ref) {
	a.metrics.wakes.Inc()
	if g, ok := a.cfg.Gate.(interface{ CountWake(api.Ref) }); ok {
		g.CountWake(ref)
	}
}
