package route

import (
	"cmp"
	"net/url"
	"slices"
	"strings"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/proxy/guard"
)

// guardedPath is one path of a route with a guard.
type guardedPath struct {
	path  string
	loose string // see [loosely]
	guard *guard.Guard
}

// guardedPaths are the guarded paths of a host, or of the default hosts of a backend. They are immutable.
type guardedPaths []guardedPath

// guardedPaths returns the paths that the route guards; nil for a route without a guard.
func (rt *Route) guardedPaths() (all guardedPaths) {
	if rt.guard == nil {
		return nil
	}
	for _, path := range rt.spec.EffectivePaths() {
		loose, _ := loosely(path)
		all = append(all, guardedPath{path, cmp.Or(loose, path), rt.guard})
	}
	return all
}

// misspelt reports whether a program might read a path as a guarded one that the router does not take
// it for. The path reaches the program as it was sent, and programs differ in how they read it.
func (all guardedPaths) misspelt(path string) bool {
	loose, clear := loosely(path)
	return !clear || slices.ContainsFunc(all, func(g guardedPath) bool {
		return api.PathCovers(g.loose, loose) && !api.PathCovers(g.path, path)
	})
}

// loosely returns a path as the most lenient program reads it: decoded once more, in lower case, with \
// for /, without empty segments and without parameters. A path with dot segments is not clear. Nor is one
// that begins with two slashes, which some programs read as a host.
func loosely(path string) (loose string, clear bool) {
	if strings.Contains(path, "%") {
		if again, err := url.PathUnescape(path); err == nil {
			path = again
		}
	}
	path = strings.ToLower(strings.ReplaceAll(path, `\`, "/"))
	if strings.HasPrefix(path, "//") {
		return "", false
	}
	var b strings.Builder
	b.Grow(len(path))
	for segment := range strings.SplitSeq(path, "/") {
		if i := strings.IndexAny(segment, ";#?\x00"); i >= 0 {
			segment = segment[:i]
		}
		switch segment = strings.TrimSpace(segment); segment {
		case "":
		case ".", "..":
			return "", false
		default:
			b.WriteByte('/')
			b.WriteString(segment)
		}
	}
	return b.String(), true
}

// covers holds the guards of a service's default hosts, by the backends that their routes name. It is
// immutable.
type covers struct {
	whole     guardedPaths
	fleets    map[string]guardedPaths
	instances map[string]guardedPaths
}

// guard returns a match for a default host with the guard that holds there. The longest path decides.
// Among equal paths an instance comes before its fleet, a fleet before its service, and then the
// route's name decides.
func (c *covers) guard(m Match, path string) Match {
	lists := [...]guardedPaths{c.instances[m.ID], nil, c.whole}
	if m.Target != nil {
		if inst := m.Target.instance.Load(); inst != nil {
			lists[1] = c.fleets[inst.Fleet]
		}
	}
	longest := 0
	for _, all := range lists {
		if slices.ContainsFunc(all, func(g guardedPath) bool { return g.path != "/" }) && all.misspelt(path) {
			return Match{Kind: Misspelt}
		}
		for _, g := range all {
			if len(g.path) > longest && api.PathCovers(g.path, path) {
				longest, m.Guard = len(g.path), g.guard
			}
		}
	}
	return m
}

// cover gives every service the guards of the routes that lead to it. The caller holds r.mu.
func (r *Router) cover() {
	var guarded []*Route
	for _, rt := range r.routes {
		if rt.guard != nil && !rt.spec.Guard.OpenDefaultHosts {
			guarded = append(guarded, rt)
		}
	}
	slices.SortFunc(guarded, func(a, b *Route) int { return strings.Compare(a.spec.Name, b.spec.Name) })
	next := make(map[string]*covers)
	for _, rt := range guarded {
		paths := rt.guardedPaths()
		for _, b := range rt.spec.Backends {
			c := next[b.Service]
			if c == nil {
				c = &covers{fleets: make(map[string]guardedPaths), instances: make(map[string]guardedPaths)}
				next[b.Service] = c
			}
			switch {
			case b.Instance != "":
				c.instances[b.Instance] = append(c.instances[b.Instance], paths...)
			case b.Fleet != "":
				c.fleets[b.Fleet] = append(c.fleets[b.Fleet], paths...)
			default:
				c.whole = append(c.whole, paths...)
			}
		}
	}
	r.covers = next
	for s := range r.services.Load().all() {
		s.covers.Store(next[s.name])
	}
}

// newService returns a service that is guarded from its first request on. The caller holds r.mu.
func (r *Router) newService(name string) *Service {
	s := &Service{name: name, router: r}
	s.covers.Store(r.covers[name])
	return s
}
