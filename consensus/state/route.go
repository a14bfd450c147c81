package state

import (
	"strings"

	"github.com/tenement-fleet/tenement/api"
)

// PutRoute creates or replaces a route. Its backends may name what does not exist. It is refused
// while another route has one of its hosts with one of its paths.
type PutRoute struct {
	Route   api.Route `json:"route"`
	IfMatch *uint64   `json:"if_match,omitempty"`
}

// DeleteRoute removes a route.
type DeleteRoute struct {
	Name    string  `json:"name"`
	IfMatch *uint64 `json:"if_match,omitempty"`
}

// ChangeRoutes makes several changes of routes at once, so that routes can swap hosts and paths:
// only the result must be free of conflicts. The same command again changes nothing: a route that
// is as wanted stays, and one to delete may be gone.
type ChangeRoutes struct {
	Put    []PutRoute    `json:"put,omitempty"`
	Delete []DeleteRoute `json:"delete,omitempty"`
}

// claim says which route the requests for a host and path belong to.
type claim struct {
	at    address
	route string
}

// address is a host, "" for the nodes' own domain, and a path of it.
type address struct{ host, path string }

var (
	routesByName    = &order[string, *api.Route]{func(r *api.Route) string { return r.Name }, strings.Compare}
	claimsByAddress = &order[address, *claim]{func(c *claim) address { return c.at }, compareAddresses}
)

func compareAddresses(a, b address) int {
	if c := strings.Compare(a.host, b.host); c != 0 {
		return c
	}
	return strings.Compare(a.path, b.path)
}

func (c *PutRoute) apply(t *txn) (any, error) {
	have, _ := t.routes.get(c.Route.Name)
	r, err := c.revise(t, have)
	if err != nil {
		return nil, err
	}
	if r == nil {
		return have, nil
	}
	if have != nil {
		t.removeRoute(have)
	}
	if err := t.setRoute(r); err != nil {
		return nil, err
	}
	t.emit(api.Event{Type: api.EventRouteUpdated, Key: r.Name, Route: r})
	if have != nil {
		t.endUnrouted(have)
	}
	return r, nil
}

// revise returns the route as it is after the put; nil if it stays as it is. have is the present
// route, nil for none.
func (c *PutRoute) revise(t *txn, have *api.Route) (*api.Route, error) {
	r := c.Route
	if r.Name == "" {
		return nil, noKey("route.name")
	}
	var was api.Route
	if have != nil {
		was = *have
	}
	if repeated(c.IfMatch, r.CreateKey, was.CreateKey) {
		return nil, nil
	}
	if err := match(c.IfMatch, was.Revision, "route", r.Name); err != nil {
		return nil, err
	}
	var err error
	if r.Guard, err = guardAfter(&r, have); err != nil {
		return nil, err
	}
	r.CreatedAt = t.now
	if have != nil {
		if have.Equal(&r) {
			return nil, nil
		}
		r.Name, r.CreatedAt, r.CreateKey = have.Name, have.CreatedAt, have.CreateKey
	}
	r.Revision, r.UpdatedAt = t.at, t.now
	return &r, nil
}

func (c *DeleteRoute) apply(t *txn) (any, error) {
	have, ok := t.routes.get(c.Name)
	if !ok {
		return nil, notFound("route", c.Name)
	}
	if err := match(c.IfMatch, have.Revision, "route", c.Name); err != nil {
		return nil, err
	}
	t.removeRoute(have)
	t.emit(api.Event{Type: api.EventRouteDeleted, Key: have.Name})
	t.endUnrouted(have)
	return have, nil
}

// apply returns the routes of Put as they are stored.
func (c *ChangeRoutes) apply(t *txn) (any, error) {
	if err := c.checkNames(); err != nil {
		return nil, err
	}
	var was []*api.Route
	for i := range c.Delete {
		have, ok := t.routes.get(c.Delete[i].Name)
		if !ok {
			continue
		}
		if err := match(c.Delete[i].IfMatch, have.Revision, "route", have.Name); err != nil {
			return nil, err
		}
		t.removeRoute(have)
		t.emit(api.Event{Type: api.EventRouteDeleted, Key: have.Name})
		was = append(was, have)
	}
	out := make([]*api.Route, len(c.Put))
	for i := range c.Put {
		p := &c.Put[i]
		have, exists := t.routes.get(p.Route.Name)
		out[i] = have
		if creates := p.IfMatch != nil && *p.IfMatch == 0; exists && !creates && p.leaves(have) {
			continue
		}
		r, err := p.revise(t, have)
		if err != nil {
			return nil, err
		}
		if r == nil {
			continue
		}
		if exists {
			t.removeRoute(have)
			was = append(was, have)
		}
		out[i] = r
	}
	for _, r := range out {
		if r.Revision != t.at {
			continue // unchanged
		}
		if err := t.setRoute(r); err != nil {
			return nil, err
		}
		t.emit(api.Event{Type: api.EventRouteUpdated, Key: r.Name, Route: r})
	}
	for _, r := range was {
		t.endUnrouted(r)
	}
	return out, nil
}

// checkNames returns an error if a route is named twice.
func (c *ChangeRoutes) checkNames() error {
	named := make(map[string]bool, len(c.Put)+len(c.Delete))
	for i := range c.Put {
		named[c.Put[i].Route.Name] = true
	}
	for i := range c.Delete {
		named[c.Delete[i].Name] = true
	}
	if len(named) < len(c.Put)+len(c.Delete) {
		return api.Errorf(api.CodeInvalid, "change routes: one of them is named twice")
	}
	return nil
}

// setRoute stores a route whose name is free. r must not be changed afterwards.
func (d *data) setRoute(r *api.Route) error {
	d.routes = d.routes.put(r)
	for _, host := range r.EffectiveHosts() {
		for _, path := range r.EffectivePaths() {
			at := address{host, path}
			if other, ok := d.claims.get(at); ok && other.route != r.Name {
				return api.Errorf(api.CodeConflict, "put route %s: route %s has %s already", r.Name, other.route, at)
			}
			d.claims = d.claims.put(&claim{at: at, route: r.Name})
		}
	}
	return nil
}

// removeRoute removes what setRoute stored.
func (d *data) removeRoute(r *api.Route) {
	d.routes = d.routes.delete(r.Name)
	for _, host := range r.EffectiveHosts() {
		for _, path := range r.EffectivePaths() {
			d.claims = d.claims.delete(address{host, path})
		}
	}
}

// String describes the address in words.
func (a address) String() string {
	if a.host == "" {
		return "path " + a.path + " of the cluster's own domain"
	}
	return "host " + a.host + ", path " + a.path
}
