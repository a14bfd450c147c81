package route

import (
	"net/netip"
	"slices"

	"github.com/tenement-fleet/tenement/api"
)

// Keep opens a request for an instance of this node whatever the state of its gate, until release is
// called. It is for a TCP connection that has reached its program already.
func (r *Router) Keep(ref api.Ref) (release func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	t, ok := r.find(ref)
	if !ok {
		return func() {}
	}
	t.word.Add(claimOne)
	return func() {
		t.ended.Store(r.since(r.now()))
		t.unclaim()
	}
}

// Self returns the id of this node.
func (r *Router) Self() string { return r.self }

// PickAmong is [Service.Pick] among the instances that a filter lets through.
func (s *Service) PickAmong(avoid *Target, among func(*Target) bool) *Target {
	b := s.current()
	if b.total == 0 {
		return nil
	}
	var fallback *Target
	t := b.draw(&s.cursor, func(t *Target) bool {
		if !among(t) {
			return false
		}
		if fallback == nil || fallback.State() == Held || t == avoid && t.State() == Open {
			fallback = t
		}
		return t != avoid && t.pickable(t.State())
	})
	if t == nil {
		return fallback
	}
	return t
}

// Weighs reports whether weighted traffic has an instance that a filter lets through. Unlike a pick it
// takes no turn.
func (s *Service) Weighs(among func(*Target) bool) bool {
	return slices.ContainsFunc(s.current().groups, func(g *group) bool { return slices.ContainsFunc(g.members, among) })
}

// Admits reports whether the guards of the instance's default hosts let a TCP connection in. A
// connection has no path, so every guard counts. It has no password either, so a guard with users
// admits nobody. Route names the guard that refuses.
func (t *Target) Admits(addr netip.Addr) (route string, ok bool) {
	c := t.service.covers.Load()
	if c == nil {
		return "", true
	}
	var fleet guardedPaths
	if inst := t.instance.Load(); inst != nil {
		fleet = c.fleets[inst.Fleet]
	}
	for _, g := range slices.Concat(c.instances[t.id], fleet, c.whole) {
		if !g.guard.Allows(addr) || g.guard.AsksPassword() {
			return g.guard.Route(), false
		}
	}
	return "", true
}
