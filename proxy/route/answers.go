package route

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// tally is the counting form of [api.Answers].
type tally struct {
	revision     uint64
	good, failed atomic.Uint64
}

// mostTallies bounds the revisions of a service that have counts.
const mostTallies = 32

// OpenRevision is [Router.Open] for a program whose answers count for a revision of its service.
func (r *Router) OpenRevision(ref api.Ref, ep api.Endpoint, revision uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	t := r.target(ref)
	r.open(t, ep, t.service.tally(revision))
}

// tally returns the counts of a revision. The router's mutex is held.
func (s *Service) tally(revision uint64) *tally {
	t, i := &tally{revision: revision}, mostTallies-1
	if at := slices.IndexFunc(s.tallies[:], func(t *tally) bool { return t != nil && t.revision == revision }); at >= 0 {
		t, i = s.tallies[at], at
	}
	copy(s.tallies[1:], s.tallies[:i])
	s.tallies[0] = t
	return t
}

// Count counts a request that has reached the backend. Another node counts its own.
func (b *Backend) Count(failed bool) {
	switch t := b.tally.Load(); {
	case t == nil:
	case failed:
		t.failed.Add(1)
	default:
		t.good.Add(1)
	}
}

// Answers returns the counts of a service by revision, since the router was made.
func (r *Router) Answers(service string) map[uint64]api.Answers {
	r.mu.Lock()
	defer r.mu.Unlock()
	out := make(map[uint64]api.Answers)
	if s, ok := r.Service(service); ok {
		for _, t := range s.tallies {
			if t == nil {
				break
			}
			failed := t.failed.Load()
			out[t.revision] = api.Answers{Total: failed + t.good.Load(), Failed: failed}
		}
	}
	return out
}

// CountServed counts an answer of the instance's program on this node, and the time to its first byte.
func (t *Target) CountServed(took time.Duration) {
	t.served.Add(1)
	t.took.Add(int64(took))
}

// Served returns the sums of [Target.CountServed] for an instance.
func (r *Router) Served(ref api.Ref) (requests uint64, took time.Duration) {
	if t, ok := r.find(ref); ok {
		return t.served.Load(), time.Duration(t.took.Load())
	}
	return 0, 0
}

// Watch returns a function that reports whether a request may have passed the instance's gate since.
func (r *Router) Watch(ref api.Ref) (visited func() bool) {
	t, ok := r.find(ref)
	if !ok {
		return func() bool { return true }
	}
	claims := t.word.Load() >> claimShift
	return func() bool {
		now, _ := r.find(ref)
		return now != t || t.word.Load()>>claimShift != claims
	}
}
