package httpapi

import (
	"cmp"
	"context"
	"iter"

	"github.com/tenement-fleet/tenement/api"
)

func (v *fakeView) Route(name string) (*api.Route, bool) { r, ok := v.routes[name]; return r, ok }
func (v *fakeView) Routes() iter.Seq[*api.Route]         { return byKey(v.routes, cmp.Compare) }

func (c *fakeCluster) PutRoute(_ context.Context, r *api.Route, ifMatch *uint64) (out *api.Route, err error) {
	r = r.Clone()
	if err := complete(r); err != nil {
		return nil, err
	}
	err = c.change(func(v *fakeView) ([]api.Event, error) {
		var have uint64
		if cur, ok := v.routes[r.Name]; ok {
			have = cur.Revision
		}
		if err := checkMatch(ifMatch, have); err != nil {
			return nil, err
		}
		out = r.Clone()
		out.Revision = v.index
		v.routes[r.Name] = out
		return []api.Event{{Type: api.EventRouteUpdated, Key: r.Name, Route: out}}, nil
	})
	return out, err
}

func (c *fakeCluster) DeleteRoute(_ context.Context, name string, ifMatch *uint64) (uint64, error) {
	err := c.change(func(v *fakeView) ([]api.Event, error) {
		if err := checkMatch(ifMatch, v.routes[name].Revision); err != nil {
			return nil, err
		}
		delete(v.routes, name)
		return []api.Event{{Type: api.EventRouteDeleted, Key: name}}, nil
	})
	return c.View().Index(), err
}

func (c *fakeCluster) ChangeRoutes(_ context.Context, r api.RoutesRequest) (out []*api.Route, err error) {
	for i := range r.Put {
		r.Put[i].Route.SetDefaults()
	}
	if err := r.Validate(); err != nil {
		return nil, err
	}
	err = c.change(func(v *fakeView) (events []api.Event, err error) {
		for _, d := range r.Delete {
			delete(v.routes, d.Name)
			events = append(events, api.Event{Type: api.EventRouteDeleted, Key: d.Name})
		}
		for i := range r.Put {
			next := r.Put[i].Route.Clone()
			next.Revision = v.index
			v.routes[next.Name] = next
			out = append(out, next)
			events = append(events, api.Event{Type: api.EventRouteUpdated, Key: next.Name, Route: next})
		}
		return events, nil
	})
	return out, err
}
