package state

import (
	"iter"
	"slices"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// EndRetired removes the instances that were retired at Before or earlier, whatever routes lead to
// them.
type EndRetired struct {
	Before time.Time `json:"before"`
}

// apply returns how many instances are gone.
func (c *EndRetired) apply(t *txn) (any, error) {
	ended := 0
	for i := range t.retired.all() {
		if !i.RetiredAt.After(c.Before) {
			t.deleteInstance(i)
			ended++
		}
	}
	return ended, nil
}

// Retired yields the instances that were deleted while a stored route led to them, ordered by
// service and id. They serve until no route leads to them.
func (v *View) Retired() iter.Seq[*api.Instance] { return v.retired.all() }

// listed returns an instance that users see: one that is not retired.
func (d *data) listed(ref api.Ref) (*api.Instance, bool) {
	i, ok := d.instances.get(ref)
	if !ok || i.RetiredAt != nil {
		return nil, false
	}
	return i, true
}

// retiredFleet returns the retired members of a fleet.
func (d *data) retiredFleet(fleet api.Ref) (members []*api.Instance) {
	for i := range ofService(d.retired, fleet.Service) {
		if i.Service == fleet.Service && i.Fleet == fleet.ID { // an empty name means no service here
			members = append(members, i)
		}
	}
	return members
}

// remove deletes instances that belong together: one, or the members of a fleet. With retire, those
// that run are kept for the stored routes that lead to them.
func (t *txn) remove(retire bool, instances ...*api.Instance) {
	retire, now := retire && t.routed(instances), t.now
	for _, have := range instances {
		if !retire || have.Desired != api.DesiredRunning {
			t.deleteInstance(have)
			continue
		}
		i := *have
		i.RetiredAt, i.Revision = &now, t.at
		t.storeInstance(&i)
	}
}

// endUnrouted removes the retired instances that a changed or deleted route led to, if no other
// route leads there.
func (t *txn) endUnrouted(was *api.Route) {
	if t.retired.len == 0 {
		return
	}
	for n := range was.Backends {
		b := &was.Backends[n]
		fleet := b.Fleet
		var instances []*api.Instance
		if i, ok := t.retired.get(api.Ref{Service: b.Service, ID: b.Instance}); ok {
			instances, fleet = []*api.Instance{i}, i.Fleet
		}
		if fleet != "" {
			instances = t.retiredFleet(api.Ref{Service: b.Service, ID: fleet})
		}
		if !t.routed(instances) {
			t.remove(false, instances...)
		}
	}
}

// routed reports whether a stored route leads to any of the instances, which belong together.
func (d *data) routed(instances []*api.Instance) bool {
	if len(instances) == 0 {
		return false
	}
	service, fleet := instances[0].Service, instances[0].Fleet
	ids := make([]string, len(instances))
	for n, i := range instances {
		ids[n] = i.ID
	}
	slices.Sort(ids)
	leads := func(b api.Backend) bool {
		if b.Service != service || b.EffectiveWeight() == 0 {
			return false
		}
		_, named := slices.BinarySearch(ids, b.Instance)
		return named || fleet != "" && b.Fleet == fleet
	}
	for r := range d.routes.all() {
		if slices.ContainsFunc(r.Backends, leads) {
			return true
		}
	}
	return false
}
