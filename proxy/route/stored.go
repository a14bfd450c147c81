package route

import (
	"iter"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/proxy/guard"
)

// Route is one revision of a stored route. Only what is derived from the existing instances ever changes.
type Route struct {
	spec     *api.Route
	guard    *guard.Guard // nil: everybody may come in
	router   *Router
	services []string // that its backends name, each once
	replaced chan struct{}

	mix    atomic.Pointer[mix]
	cursor atomic.Uint64
}

// mix is a balancer of a route's backends, and the versions of all that it was made from.
type mix struct {
	balancer *balancer
	made     uint64 // of the router
	parts    []part // of each service that exists
}

type part struct {
	service *Service
	version uint64
}

// newRoute returns a revision of a route. old is the last revision, or nil.
func newRoute(r *Router, spec *api.Route, old *Route) *Route {
	var was *guard.Guard
	if old != nil {
		was = old.guard
	}
	rt := &Route{spec: spec, guard: guard.New(spec, was), router: r, replaced: make(chan struct{})}
	seen := make(map[string]bool)
	for i := range spec.Backends {
		if name := spec.Backends[i].Service; !seen[name] {
			seen[name] = true
			rt.services = append(rt.services, name)
		}
	}
	return rt
}

// Spec returns what is stored, shared and not to be changed.
func (rt *Route) Spec() *api.Route { return rt.spec }

// Replaced returns a channel that is closed when the route is changed or deleted.
func (rt *Route) Replaced() <-chan struct{} { return rt.replaced }

// Weightless reports whether all backends have the weight 0, so that none can get a request.
func (rt *Route) Weightless() bool {
	for i := range rt.spec.Backends {
		if rt.spec.Backends[i].EffectiveWeight() > 0 {
			return false
		}
	}
	return true
}

// Pick chooses the instance for the next request: first a backend by the weights, then as [Service.Pick] does.
// It returns nil if no backend has an instance that takes weighted traffic.
func (rt *Route) Pick(avoid *Target) *Target {
	return rt.current().pick(&rt.cursor, avoid)
}

// current returns the balancer for the present instances; see [Service.current].
func (rt *Route) current() *balancer {
	old := rt.mix.Load()
	if old != nil && old.valid(rt.router) {
		return old.balancer
	}
	m := &mix{made: rt.router.made.Load(), parts: make([]part, 0, len(rt.services))}
	for _, name := range rt.services {
		if s, ok := rt.router.services.Load().get(rt.router.hasher(name), name); ok {
			m.parts = append(m.parts, part{s, s.version.Load()})
		}
	}
	groups, weights := make([]*group, 0, len(rt.spec.Backends)), make([]uint64, 0, len(rt.spec.Backends))
	for i := range rt.spec.Backends {
		b := &rt.spec.Backends[i]
		w := b.EffectiveWeight()
		s, ok := m.service(b.Service)
		if w <= 0 || !ok {
			continue
		}
		if g := s.groupOf(b); g != nil {
			groups, weights = append(groups, g), append(weights, uint64(w))
		}
	}
	m.balancer = newBalancer(0, groups, weights)
	rt.mix.CompareAndSwap(old, m)
	return m.balancer
}

func (m *mix) valid(r *Router) bool {
	if m.made != r.made.Load() {
		return false
	}
	for i := range m.parts {
		if m.parts[i].service.version.Load() != m.parts[i].version {
			return false
		}
	}
	return true
}

func (m *mix) service(name string) (*Service, bool) {
	for i := range m.parts {
		if s := m.parts[i].service; s.name == name {
			return s, s.Spec() != nil
		}
	}
	return nil, false
}

// groupOf returns the instances of a backend of this service; nil if none takes weighted traffic.
func (s *Service) groupOf(b *api.Backend) *group {
	var members []*Target
	switch {
	case b.Instance != "":
		if t, ok := s.Target(b.Instance); ok && t.weighted() {
			members = append(members, t)
		}
	case b.Fleet != "":
		for t := range s.instances.Load().all() {
			if inst := t.instance.Load(); inst != nil && inst.Fleet == b.Fleet && t.weighted() {
				members = append(members, t)
			}
		}
	default:
		if s.current().total > 0 {
			return &group{service: s}
		}
	}
	if len(members) == 0 {
		return nil
	}
	return newGroup(s.router, members)
}

// weighted reports whether the target is in weighted traffic, whatever its weight.
func (t *Target) weighted() bool {
	inst := t.instance.Load()
	return inst != nil && inst.Desired == api.DesiredRunning
}

// hostRoutes are the routes of one host. They are immutable.
type hostRoutes struct {
	name  string // "" for the node's own domain
	all   *Route // for the path /
	paths *node[*pathRoute]
	depth int // no path has more segments

	guarded guardedPaths
}

type pathRoute struct {
	path  string
	route *Route
}

func (h *hostRoutes) key() string { return h.name }
func (p *pathRoute) key() string  { return p.path }

// match finds the route with the longest prefix of path, by whole segments.
func (h *hostRoutes) match(hash hasher, path string) *Route {
	best := h.all
	for depth, end := 0, 0; depth < h.depth && end < len(path); depth++ {
		if i := strings.IndexByte(path[end+1:], '/'); i < 0 {
			end = len(path)
		} else {
			end += 1 + i
		}
		if p, ok := h.paths.get(hash(path[:end]), path[:end]); ok {
			best = p.route
		}
	}
	return best
}

// stored returns the stored route for a host and path; nil when there is none. It refuses a misspelt
// path only where the path chooses between a guard and something else.
func (r *Router) stored(host, path string) (rt *Route, misspelt bool) {
	h, ok := r.hosts.Load().get(r.hasher(host), host)
	if !ok {
		return nil, false
	}
	return h.match(r.hasher, path), len(h.guarded) > 0 && h.paths != nil && h.guarded.misspelt(path)
}

// routed returns the match for what stored has found.
func routed(rt *Route, misspelt bool) Match {
	if misspelt {
		return Match{Kind: Misspelt}
	}
	return Match{Kind: Routed, Route: rt, Guard: rt.guard}
}

// PutRoute adds or changes a route. Of two routes for the same host and path the later one counts.
func (r *Router) PutRoute(spec *api.Route) { r.ChangeRoutes([]*api.Route{spec}, nil) }

// DeleteRoute removes a route.
func (r *Router) DeleteRoute(name string) { r.ChangeRoutes(nil, []string{name}) }

// ChangeRoutes adds, changes and removes routes at once. A request meets either all the old or all the new
// ones.
func (r *Router) ChangeRoutes(put []*api.Route, remove []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var replaced []*Route
	hosts := r.hosts.Load()
	take := func(name string) *Route {
		old := r.routes[name]
		if old != nil {
			delete(r.routes, name)
			hosts = r.without(hosts, old)
			replaced = append(replaced, old)
		}
		return old
	}
	for _, name := range remove {
		take(name)
	}
	next := make([]*Route, len(put))
	for i, spec := range put {
		old := take(spec.Name)
		if next[i] = newRoute(r, spec, old); old != nil {
			next[i].cursor.Store(old.cursor.Load())
		}
	}
	for _, rt := range next {
		r.routes[rt.spec.Name] = rt
		hosts = r.with(hosts, rt)
	}
	if slices.ContainsFunc(slices.Concat(next, replaced), func(rt *Route) bool { return rt.guard != nil }) {
		r.cover()
	}
	r.hosts.Store(hosts)
	for _, old := range replaced {
		close(old.replaced)
	}
}

// ResetRoutes makes the router hold exactly these routes.
func (r *Router) ResetRoutes(routes iter.Seq[*api.Route]) {
	r.mu.Lock()
	defer r.mu.Unlock()
	old := r.routes
	r.routes = make(map[string]*Route)
	var hosts *node[*hostRoutes]
	for spec := range routes {
		rt, ok := old[spec.Name]
		if ok && rt.spec == spec {
			delete(old, spec.Name)
		} else {
			rt = newRoute(r, spec, rt)
		}
		r.routes[spec.Name] = rt
		hosts = r.with(hosts, rt)
	}
	r.cover()
	r.hosts.Store(hosts)
	for _, rt := range old {
		close(rt.replaced)
	}
}

// Route returns the route of that name.
func (r *Router) Route(name string) (*Route, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	rt, ok := r.routes[name]
	return rt, ok
}

// with returns the hosts with a route added.
func (r *Router) with(hosts *node[*hostRoutes], rt *Route) *node[*hostRoutes] {
	for _, name := range rt.spec.EffectiveHosts() {
		h := hostRoutes{name: name}
		if have, ok := hosts.get(r.hasher(name), name); ok {
			h = *have
		}
		h.guarded = append(slices.Clip(h.guarded), rt.guardedPaths()...)
		for _, path := range rt.spec.EffectivePaths() {
			if path == "/" {
				h.all = rt
				continue
			}
			h.paths = h.paths.with(r.hasher, &pathRoute{path, rt})
			h.depth = max(h.depth, strings.Count(path, "/"))
		}
		hosts = hosts.with(r.hasher, &h)
	}
	return hosts
}

// without returns the hosts with a route removed.
func (r *Router) without(hosts *node[*hostRoutes], rt *Route) *node[*hostRoutes] {
	for _, name := range rt.spec.EffectiveHosts() {
		have, ok := hosts.get(r.hasher(name), name)
		if !ok {
			continue
		}
		h := *have
		if rt.guard != nil {
			h.guarded = slices.DeleteFunc(slices.Clone(h.guarded), func(g guardedPath) bool { return g.guard == rt.guard })
		}
		for _, path := range rt.spec.EffectivePaths() {
			if path == "/" && h.all == rt {
				h.all = nil
			}
			if p, ok := h.paths.get(r.hasher(path), path); ok && p.route == rt {
				h.paths = h.paths.without(r.hasher, path)
			}
		}
		if h.all == nil && h.paths == nil {
			hosts = hosts.without(r.hasher, name)
			continue
		}
		hosts = hosts.with(r.hasher, &h)
	}
	return hosts
}
