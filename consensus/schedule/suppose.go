package schedule

import (
	"cmp"
	"iter"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// supposed is a view with changes that were not really made.
type supposed struct {
	View
	services map[string]*api.Service
	fleets   map[api.Ref]*api.Fleet
	// instances are all instances of the services whose instances have changed, by service and id.
	instances map[string]map[string]*api.Instance
	draining  map[string]bool // ids of nodes
	lost      map[string]bool // likewise
	asked     map[api.Ref]bool
}

// supposing returns v as if the objects of r had been put, and its nodes drained or lost.
func supposing(v View, r api.PlanRequest) (*supposed, error) {
	o := &supposed{
		View:      v,
		services:  map[string]*api.Service{},
		fleets:    map[api.Ref]*api.Fleet{},
		instances: map[string]map[string]*api.Instance{},
		draining:  map[string]bool{},
		lost:      map[string]bool{},
		asked:     map[api.Ref]bool{},
	}
	if r.Service != nil {
		if err := o.putService(r.Service.Clone()); err != nil {
			return nil, err
		}
	}
	if r.Fleet != nil {
		if err := o.putFleet(r.Fleet.Clone()); err != nil {
			return nil, err
		}
	}
	for _, i := range r.Instances {
		if err := o.putInstance(i.Clone()); err != nil {
			return nil, err
		}
	}
	for _, name := range r.Drain {
		if err := o.mark(o.draining, "drain", name); err != nil {
			return nil, err
		}
	}
	for _, name := range r.Lose {
		if err := o.mark(o.lost, "lose", name); err != nil {
			return nil, err
		}
	}
	return o, nil
}

// ReplicaAt implements replicaView.
func (o *supposed) ReplicaAt(i *api.Instance) string {
	v, ok := o.View.(holderView)
	if !ok || v.ReplicaAt(i) == "" {
		return ""
	}
	for _, n := range v.Holders(i) {
		if n.Reachable() && !o.lost[n.ID] {
			return n.ID
		}
	}
	return ""
}

// WaitsFor implements replicaView.
func (o *supposed) WaitsFor(i *api.Instance, n *api.Node) string {
	v, ok := o.View.(holderView)
	if !ok || v.ReplicaAt(i) != o.ReplicaAt(i) { // the view would promise a replica that is lost too
		return api.WaitsFor(n)
	}
	return v.WaitsFor(i, n)
}

// holderView is a [replicaView] that knows every replica of an instance.
type holderView interface {
	replicaView
	Holders(*api.Instance) []*api.Node
}

// lostLeases has the leases of lost nodes ended. Only the leader knows the others.
type lostLeases struct {
	others Leases
	lost   map[string]bool
}

// Ended implements [Leases].
func (l lostLeases) Ended(node string, now time.Time) bool {
	return l.lost[node] || l.others != nil && l.others.Ended(node, now)
}

func (o *supposed) putService(s *api.Service) error {
	s.SetDefaults()
	if err := s.Validate(); err != nil {
		return err
	}
	o.services[s.Name] = s
	for i := range o.Instances(s.Name) {
		o.asked[i.Ref()] = true
	}
	return nil
}

func (o *supposed) putFleet(f *api.Fleet) error {
	f.SetDefaults()
	if err := f.Validate(); err != nil {
		return err
	}
	all, err := o.change(f.Service)
	if err != nil {
		return err
	}
	o.fleets[f.Ref()] = f
	members := make(map[string]bool, f.Replicas)
	for n := range f.Replicas {
		ref := f.Member(n)
		members[ref.ID], o.asked[ref] = true, true
		have, ok := all[ref.ID]
		switch {
		case !ok || have.RetiredAt != nil:
			i := &api.Instance{Service: ref.Service, ID: ref.ID, Fleet: f.Name, Source: api.SourceFleet}
			i.SetDefaults()
			o.keepProgram(i, have)
			all[ref.ID] = i
		case have.Fleet != f.Name:
			return api.Errorf(api.CodeConflict, "plan fleet %s: instance %s exists and is not the fleet's", f.Ref(), ref)
		}
	}
	for id, i := range all {
		if i.Fleet == f.Name && !members[id] {
			delete(all, id)
		}
	}
	return nil
}

func (o *supposed) putInstance(i *api.Instance) error {
	i.SetDefaults()
	if err := i.Validate(); err != nil {
		return err
	}
	all, err := o.change(i.Service)
	if err != nil {
		return err
	}
	have := all[i.ID]
	if o.keepProgram(i, have); have == nil || have.RetiredAt != nil {
		i.Fleet, i.RetiredAt = "", nil
	} else {
		i.Fleet, i.Settings = have.Fleet, cmp.Or(i.Settings, have.Settings)
	}
	all[i.ID] = i
	o.asked[i.Ref()] = true
	return nil
}

// keepProgram gives i what the cluster has written of have, the instance with its name, if any.
func (o *supposed) keepProgram(i, have *api.Instance) {
	if have == nil {
		have = &api.Instance{}
		s, ok := o.Service(i.Service)
		if left, any := o.Remains(i.Ref()); any && ok && s.Persist() {
			have.DataNode = left.Node
		}
	}
	i.Node, i.Generation, i.Previous, i.DataNode, i.Observed = have.Node, have.Generation, have.Previous, have.DataNode, have.Observed
	i.ServiceRevision, i.Unfit = have.ServiceRevision, have.Unfit
}

// mark adds a node to a set. It takes the node's id or its name.
func (o *supposed) mark(set map[string]bool, verb, name string) error {
	found := ""
	for n := range o.View.Nodes() {
		if n.ID == name || n.Name == name && found == "" {
			found = n.ID
		}
	}
	if found == "" {
		return api.Errorf(api.CodeNotFound, "plan to %s node %s: it does not exist", verb, name)
	}
	set[found] = true
	return nil
}

// change returns all instances of a service, by id, for the caller to change.
func (o *supposed) change(service string) (map[string]*api.Instance, error) {
	if _, ok := o.Service(service); !ok {
		return nil, api.Errorf(api.CodeNotFound, "plan: service %s does not exist", service)
	}
	all, ok := o.instances[service]
	if !ok {
		all = map[string]*api.Instance{}
		for i := range o.View.Instances(service) {
			all[i.ID] = i
		}
		o.instances[service] = all
	}
	return all, nil
}

func (o *supposed) Service(name string) (*api.Service, bool) {
	if s, ok := o.services[name]; ok {
		return s, true
	}
	return o.View.Service(name)
}

func (o *supposed) Fleet(ref api.Ref) (*api.Fleet, bool) {
	if f, ok := o.fleets[ref]; ok {
		return f, true
	}
	return o.View.Fleet(ref)
}

func (o *supposed) Nodes() iter.Seq[*api.Node] {
	return func(yield func(*api.Node) bool) {
		for n := range o.View.Nodes() {
			if o.draining[n.ID] {
				n = n.Clone()
				n.Eligibility = api.EligibilityDraining
			}
			if o.lost[n.ID] {
				n = n.Clone()
				n.Status, n.Deadline = api.NodeDown, time.Time{}
			}
			if !yield(n) {
				return
			}
		}
	}
}

// Instances yields in no order, because planning needs none.
func (o *supposed) Instances(service string) iter.Seq[*api.Instance] {
	return func(yield func(*api.Instance) bool) {
		if service == "" || o.instances[service] == nil {
			for i := range o.View.Instances(service) {
				if o.instances[i.Service] == nil && !yield(i) {
					return
				}
			}
		}
		for name, all := range o.instances {
			for _, i := range all {
				if (service == "" || service == name) && !yield(i) {
					return
				}
			}
		}
	}
}

func (o *supposed) InstancesOn(node string) iter.Seq[*api.Instance] {
	return func(yield func(*api.Instance) bool) {
		for i := range o.Instances("") {
			if i.Node == node && !yield(i) {
				return
			}
		}
	}
}
