package route

import (
	"io"
	"iter"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/tenement-fleet/tenement/api"
)

// Service is one service as the proxy sees it, with its instances.
type Service struct {
	name      string
	router    *Router
	spec      atomic.Pointer[api.Service] // nil: not declared, or not any more
	instances atomic.Pointer[node[*Target]]
	covers    atomic.Pointer[covers] // nil: no guard holds on its default hosts

	// version counts the changes of instances and weights in weighted traffic. The first weighted request
	// that finds the balancer outdated builds it again.
	version  atomic.Uint64
	balancer atomic.Pointer[balancer]
	cursor   atomic.Uint64

	// declared counts the changes of instances after which shared is outdated, beside those of version.
	declared     atomic.Uint64
	shared       atomic.Pointer[shared] // nil until a call needs it
	sharedCursor atomic.Uint64

	tallies  [mostTallies]*tally // the last opened comes first; guarded by the router's mutex
	attached attachment

	counts atomic.Pointer[[]*revisionCounts] // the newest comes first
	wakes  atomic.Uint32                     // since the last Take
}

func (s *Service) key() string { return s.name }

// Name returns the service's name.
func (s *Service) Name() string { return s.name }

// Spec returns the service's declaration, shared and not to be changed. It is nil once
// the service is gone.
func (s *Service) Spec() *api.Service { return s.spec.Load() }

// Attached returns the value that is attached to the service. open makes it the first time; it is closed
// when the service is deleted.
func (s *Service) Attached(open func(name string) io.Closer) io.Closer {
	if v := s.attached.value.Load(); v != nil {
		return *v
	}
	return s.attached.get(func() io.Closer { return open(s.name) })
}

// Target returns the instance of that id.
func (s *Service) Target(id string) (*Target, bool) {
	t, ok := s.instances.Load().get(s.router.hasher(id), id)
	if !ok || !t.Declared() {
		return nil, false
	}
	return t, true
}

// Pick chooses the instance for the next weighted request: a group by the weights, and one of the nearest of
// its instances. It skips those that are down or held, and avoid (which may be nil) if another one can take
// the request. If all are down it returns one of them, to wait for; nil if no instance takes weighted traffic.
func (s *Service) Pick(avoid *Target) *Target {
	return s.current().pick(&s.cursor, avoid)
}

// pick chooses as [Service.Pick] does; cursor counts the choices.
func (b *balancer) pick(cursor *atomic.Uint64, avoid *Target) *Target {
	if b.total == 0 {
		return nil
	}
	var fallback *Target
	consider := func(t *Target) bool {
		state := t.State()
		if t != avoid && t.pickable(state) {
			return true
		}
		// The one to avoid is better than one that is down, and any is better than a held one.
		if fallback == nil || fallback.State() == Held || t == avoid && state == Open {
			fallback = t
		}
		return false
	}
	if t := b.draw(cursor, consider); t != nil {
		return t
	}
	return fallback
}

// draw returns the first instance that take accepts; nil if it accepts none.
func (b *balancer) draw(cursor *atomic.Uint64, take func(*Target) bool) *Target {
	for range min(window, 2*len(b.groups)) {
		if t := b.at(cursor.Add(1) - 1).choose(take); t != nil {
			return t
		}
	}
	for _, g := range b.groups {
		if t := g.choose(take); t != nil {
			return t
		}
	}
	return nil
}

// group is what one weight belongs to: an instance; the members of a fleet, the nearest first; or all
// instances of a service in weighted traffic, by their own weights.
type group struct {
	service *Service // the rest is empty if it is set
	members []*Target
	ends    [distances]int // members[ends[d-1]:ends[d]] are at distance d
	turn    atomic.Uint64
}

func newGroup(r *Router, members []*Target) *group {
	if len(members) == 1 {
		return &group{members: members, ends: [distances]int{1, 1, 1}}
	}
	g := &group{members: make([]*Target, 0, len(members))}
	at := make([]nearness, len(members))
	for i, t := range members {
		at[i] = elsewhere
		if inst := t.instance.Load(); inst != nil {
			at[i] = r.nearness(owner(inst))
		}
	}
	for d := range distances {
		for i, t := range members {
			if at[i] == d {
				g.members = append(g.members, t)
			}
		}
		g.ends[d] = len(g.members)
	}
	return g
}

// choose returns one of the nearest members that take accepts, in turn; nil if it accepts none.
func (g *group) choose(take func(*Target) bool) *Target {
	if g.service != nil {
		return g.service.current().draw(&g.service.cursor, take)
	}
	if len(g.members) == 1 {
		if t := g.members[0]; take(t) {
			return t
		}
		return nil
	}
	n, begin := g.turn.Add(1)-1, 0
	for _, end := range g.ends {
		near := g.members[begin:end]
		for i := range near {
			if t := near[(n+uint64(i))%uint64(len(near))]; take(t) {
				return t
			}
		}
		begin = end
	}
	return nil
}

// current returns the balancer for the present weights. After a change several requests may build it at once;
// none of them waits.
func (s *Service) current() *balancer {
	old := s.balancer.Load()
	version := s.version.Load()
	if old != nil && old.version == version {
		return old
	}
	b := s.balance(version, s.instances.Load().all())
	s.balancer.CompareAndSwap(old, b)
	return b
}

// balance returns a balancer over some of the service's instances.
func (s *Service) balance(version uint64, targets iter.Seq[*Target]) *balancer {
	var (
		groups  []*group
		weights []uint64
		fleets  = make(map[string][]*Target)
		shares  = make(map[string]uint64)
	)
	for t := range targets {
		w, fleet := t.share()
		switch {
		case w == 0:
		case fleet != "":
			fleets[fleet] = append(fleets[fleet], t)
			shares[fleet] = max(shares[fleet], w)
		default:
			groups, weights = append(groups, newGroup(s.router, []*Target{t})), append(weights, w)
		}
	}
	for _, fleet := range slices.Sorted(maps.Keys(fleets)) {
		groups, weights = append(groups, newGroup(s.router, fleets[fleet])), append(weights, shares[fleet])
	}
	return newBalancer(version, groups, weights)
}
