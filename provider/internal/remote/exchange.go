package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
)

const (
	// gatherWait is how long a route keeps a host that it is to give up, once the apply has no
	// other create or update under way: the apply may be about to give the host to another route.
	gatherWait = 500 * time.Millisecond
	// hostWait is how long a route waits for a host that another route has, once the apply has
	// nothing else under way.
	hostWait  = 3 * time.Second
	pollEvery = 50 * time.Millisecond
)

// exchange collects the changes of routes in an apply, so that one write moves hosts between
// routes. One by one, two routes that swap hosts would both be refused, and a host would have no
// route between the end of the old route and the start of the new one.
type exchange struct {
	mu      sync.Mutex
	waiting []*turn
	joined  bool      // a change has come since the last look
	looking bool      // a look is under way
	looked  time.Time // the end of the last look
}

// turn is the change of one route.
type turn struct {
	name    string
	put     *api.Route // nil: it is to be removed
	ifMatch *uint64
	from    *api.RouteDelete // the route under its old name; nil if it keeps its name
	leaves  bool             // it gives up a host and path

	done chan struct{} // closed when the write with the others has ended
	out  *api.Route
	err  error
}

// PutRoute is [client.Client.PutRoute] for a change in an apply. It takes over a host from another
// route if the same apply changes or removes that route.
func PutRoute(ctx context.Context, c *client.Client, r *api.Route, ifMatch *uint64) (*api.Route, error) {
	return (&turn{name: r.Name, put: r, ifMatch: ifMatch, done: make(chan struct{})}).make(ctx, c)
}

// RenameRoute is [PutRoute] for a route that gets another name.
func RenameRoute(ctx context.Context, c *client.Client, from string, r *api.Route, ifMatch *uint64) (*api.Route, error) {
	old := &api.RouteDelete{Name: from, IfMatch: ifMatch}
	return (&turn{name: r.Name, put: r, ifMatch: new(uint64), from: old, done: make(chan struct{})}).make(ctx, c)
}

// make makes a change that puts a route.
func (t *turn) make(ctx context.Context, c *client.Client) (*api.Route, error) {
	change := changing(ctx)
	if change == nil {
		return t.alone(ctx, c)
	}
	if old := t.oldName(); old != "" {
		have, err := c.StoredRoute(ctx, old)
		if err != nil && api.CodeOf(err) != api.CodeNotFound { // the put reports a missing route
			return nil, err
		}
		t.leaves = err == nil && slices.ContainsFunc(addresses(&have.Route), func(a address) bool { return !slices.Contains(addresses(t.put), a) })
	}
	if !t.leaves {
		if out, err := t.alone(ctx, c); !t.blocked(err) {
			return out, err
		}
	}
	return change.remote.exchange.makeTogether(ctx, c, change, t)
}

// DeleteRoute is [client.Client.DeleteRoute] for a change in an apply; see [PutRoute].
func DeleteRoute(ctx context.Context, c *client.Client, name string, ifMatch *uint64) error {
	t := &turn{name: name, ifMatch: ifMatch, leaves: true, done: make(chan struct{})}
	change := changing(ctx)
	if change == nil {
		_, err := t.alone(ctx, c)
		return err
	}
	_, err := change.remote.exchange.makeTogether(ctx, c, change, t)
	return err
}

// address is a host and a path on it.
type address struct{ host, path string }

func addresses(r *api.Route) (all []address) {
	for _, host := range r.EffectiveHosts() {
		for _, path := range r.EffectivePaths() {
			all = append(all, address{host, path})
		}
	}
	return all
}

func (t *turn) creates() bool { return t.put != nil && t.ifMatch != nil && *t.ifMatch == 0 }

// oldName returns the name of the route that is changed or removed; "" for a new route.
func (t *turn) oldName() string {
	switch {
	case t.from != nil:
		return t.from.Name
	case t.creates():
		return ""
	}
	return t.name
}

// blocked reports whether an error says that a route is in the way.
func (t *turn) blocked(err error) bool {
	return api.CodeOf(err) == api.CodeConflict || t.creates() && api.CodeOf(err) == api.CodeStaleRevision
}

// alone makes the change by itself.
func (t *turn) alone(ctx context.Context, c *client.Client) (*api.Route, error) {
	if t.put == nil {
		return nil, c.DeleteRoute(ctx, t.name, t.ifMatch)
	}
	if t.from == nil {
		return c.PutRoute(ctx, t.put, t.ifMatch)
	}
	out, err := c.ChangeRoutes(ctx, request([]*turn{t}))
	if api.CodeOf(err) == api.CodeNotAllowed && t.put.Guard == nil { // an older server can't change several routes in one step, and knows no guards
		if err := c.DeleteRoute(ctx, t.from.Name, t.from.IfMatch); err != nil {
			return nil, err
		}
		return c.PutRoute(ctx, t.put, t.ifMatch)
	}
	if err != nil {
		return nil, err
	}
	return out[0], nil
}

// makeTogether makes a change in one write with all others that wait, as soon as every host still
// has a route afterwards. Once the apply creates and updates nothing else it makes those that are
// possible. A change that needs a host of a route that is not among them is refused in the end.
func (x *exchange) makeTogether(ctx context.Context, c *client.Client, change *change, t *turn) (*api.Route, error) {
	defer change.pause()()
	x.join(t)
	defer x.leave(t)
	until := patience(ctx)
	tick := time.NewTicker(pollEvery)
	defer tick.Stop()
	for {
		late := time.Now().After(until)
		if err := x.makePossible(ctx, c, func() bool { return late || change.quiet(putsOnly, gatherWait) }); err != nil {
			return nil, err
		}
		if (late || change.quiet(anyChange, hostWait)) && x.leave(t) {
			out, err := t.alone(ctx, c)
			if t.blocked(err) {
				err = fmt.Errorf("%w. Nothing else in this apply gives it up at the same time. If another route is to, neither may depend on the other, "+
					"and -parallelism must be no smaller than the number of routes that exchange hosts", err)
			}
			return out, err
		}
		select {
		case <-t.done:
			return t.result(ctx, c)
		case <-tick.C:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// patience returns when a change stops waiting for others, well before its time-out.
func patience(ctx context.Context) time.Time {
	now := time.Now()
	if deadline, ok := ctx.Deadline(); ok {
		return now.Add(deadline.Sub(now) / 2)
	}
	return now.Add(time.Minute)
}

func (x *exchange) join(t *turn) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.waiting, x.joined = append(x.waiting, t), true
}

// leave removes a change from those that wait, and reports whether it was one.
func (x *exchange) leave(t *turn) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	before := len(x.waiting)
	x.waiting = slices.DeleteFunc(x.waiting, func(o *turn) bool { return o == t })
	return len(x.waiting) < before
}

// makePossible makes the changes that are possible. Quiet reports whether no other may come.
func (x *exchange) makePossible(ctx context.Context, c *client.Client, quiet func() bool) error {
	turns := x.begin(quiet)
	if turns == nil {
		return nil
	}
	defer x.end()
	var routes []*api.RouteStatus
	if slices.ContainsFunc(turns, func(t *turn) bool { return t.put != nil }) { // removals need no host
		var err error
		if routes, err = c.Routes(ctx); err != nil {
			return err
		}
	}
	turns = possible(turns, routes)
	if len(turns) > 0 && (quiet() || keepAll(turns, routes)) && x.claim(turns) {
		writeAll(ctx, c, turns)
	}
	return nil
}

// begin returns the changes that wait; nil if there is nothing new since the last look.
func (x *exchange) begin(quiet func() bool) []*turn {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.looking || !x.joined && (time.Since(x.looked) < gatherWait || !quiet()) {
		return nil
	}
	x.looking, x.joined = true, false
	return slices.Clone(x.waiting)
}

func (x *exchange) end() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.looking, x.looked = false, time.Now()
}

// claim removes changes from those that wait. It fails if another change has come, or if one of
// them waits no longer.
func (x *exchange) claim(turns []*turn) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.joined || slices.ContainsFunc(turns, func(t *turn) bool { return !slices.Contains(x.waiting, t) }) {
		x.joined = true
		return false
	}
	x.waiting = slices.DeleteFunc(x.waiting, func(t *turn) bool { return slices.Contains(turns, t) })
	return true
}

// possible returns the changes that need only hosts that are free, or that others of them give up.
func possible(turns []*turn, routes []*api.RouteStatus) []*turn {
	for {
		next := slices.DeleteFunc(slices.Clone(turns), func(t *turn) bool {
			return slices.ContainsFunc(routes, func(r *api.RouteStatus) bool {
				return t.needs(&r.Route) && !slices.ContainsFunc(turns, func(o *turn) bool { return o != t && o.oldName() == r.Name && !t.conflicts(o) })
			})
		})
		if len(next) == len(turns) {
			return next
		}
		turns = next
	}
}

// keepAll reports whether every host and path that has a route now has one afterwards.
func keepAll(turns []*turn, routes []*api.RouteStatus) bool {
	var after []address
	for _, t := range turns {
		if t.put != nil {
			after = append(after, addresses(t.put)...)
		}
	}
	for _, t := range turns {
		i := slices.IndexFunc(routes, func(r *api.RouteStatus) bool { return r.Name == t.oldName() })
		if i < 0 && t.leaves || i >= 0 && slices.ContainsFunc(addresses(&routes[i].Route), func(a address) bool { return !slices.Contains(after, a) }) {
			return false
		}
	}
	return true
}

// needs reports whether an existing route must change or go before this change is possible.
func (t *turn) needs(r *api.Route) bool {
	if t.put == nil {
		return false
	}
	return r.Name == t.name && t.creates() || r.Name != t.oldName() && share(t.put, r)
}

// conflicts reports whether two changes want the same name or host.
func (t *turn) conflicts(o *turn) bool {
	return o.put != nil && (o.name == t.name || share(t.put, o.put))
}

func share(a, b *api.Route) bool {
	have := addresses(b)
	return slices.ContainsFunc(addresses(a), func(x address) bool { return slices.Contains(have, x) })
}

// errAlone says that a group has one change, which its own goroutine makes.
var errAlone = errors.New("there is no other")

// writeAll makes changes in one write.
func writeAll(ctx context.Context, c *client.Client, group []*turn) {
	if len(group) == 1 {
		group[0].err = errAlone
		close(group[0].done)
		return
	}
	routes, err := c.ChangeRoutes(ctx, request(group))
	for _, t := range group {
		t.err = err
		for _, r := range routes {
			if t.put != nil && r.Name == t.name {
				t.out = r
			}
		}
		close(t.done)
	}
}

// request is the one write that makes all changes of a group.
func request(group []*turn) (req api.RoutesRequest) {
	for _, t := range group {
		switch {
		case t.put == nil:
			req.Delete = append(req.Delete, api.RouteDelete{Name: t.name, IfMatch: t.ifMatch})
		case t.from != nil:
			req.Delete = append(req.Delete, *t.from)
		}
	}
	for _, t := range group {
		if t.put == nil {
			continue
		}
		put := api.RoutePut{Route: *t.put, IfMatch: t.ifMatch}
		if t.from != nil && t.put.Guard != nil {
			put.PasswordsFrom = t.from.Name
		}
		if i := slices.IndexFunc(req.Delete, func(d api.RouteDelete) bool { return d.Name == t.name }); i >= 0 {
			put.IfMatch = req.Delete[i].IfMatch                     // removed and made again is changed
			put.Route.Guard = cmp.Or(put.Route.Guard, &api.Guard{}) // a put without a guard would keep the removed route's
			req.Delete = slices.Delete(req.Delete, i, i+1)
		}
		req.Put = append(req.Put, put)
	}
	return req
}

// result returns the result of a change that was made with others. If they were refused it tries
// the change alone, so that the error is about this change.
func (t *turn) result(ctx context.Context, c *client.Client) (*api.Route, error) {
	if t.err == nil {
		return t.out, nil
	}
	out, err := t.alone(ctx, c)
	if t.blocked(err) && !errors.Is(t.err, errAlone) {
		err = fmt.Errorf("%w. In one step with the other: %w", err, t.err)
	}
	return out, err
}
