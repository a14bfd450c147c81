package state

import (
	"github.com/tenement-fleet/tenement/api"
)

// PutFleet creates or changes a fleet together with its members: exactly those exist as soon as
// the command is applied.
type PutFleet struct {
	Fleet   api.Fleet `json:"fleet"`
	IfMatch *uint64   `json:"if_match,omitempty"`
}

// DeleteFleet removes a fleet and its members.
type DeleteFleet struct {
	Ref     api.Ref `json:"ref"` // service:name
	IfMatch *uint64 `json:"if_match,omitempty"`
	Retire  bool    `json:"retire,omitempty"` // see [DeleteInstance]
}

// maxReplicas bounds the work of one command, whoever wrote it to the log.
const maxReplicas = 100_000

func (c *PutFleet) apply(t *txn) (any, error) {
	f := c.Fleet
	if f.Name == "" {
		return nil, noKey("fleet.name")
	}
	if f.Replicas < 0 || f.Replicas > maxReplicas {
		return nil, api.Errorf(api.CodeInvalid, "read command: fleet.replicas is %d", f.Replicas)
	}
	ref := f.Ref()
	s, ok := t.services.get(ref.Service)
	if !ok {
		return nil, api.Errorf(api.CodeNotFound, "put fleet %s: service %s does not exist", ref, ref.Service)
	}
	have, exists := t.fleets.get(ref)
	var was api.Fleet
	if exists {
		was = *have
	}
	if repeated(c.IfMatch, f.CreateKey, was.CreateKey) {
		return have, nil
	}
	if err := match(c.IfMatch, was.Revision, "fleet", ref.String()); err != nil {
		return nil, err
	}
	if exists && have.Equal(&f) {
		return have, nil
	}
	if room := s.spec.MaxInstances - (s.instances - was.Replicas); f.Replicas > max(room, was.Replicas) {
		return nil, api.Errorf(api.CodeConflict,
			"scale fleet %s to %d: service %s has %d other instances, its max_instances is %d",
			ref, f.Replicas, ref.Service, s.instances-was.Replicas, s.spec.MaxInstances)
	}
	f.Service, f.CreatedAt = s.spec.Name, t.now
	if exists {
		f.Name, f.CreatedAt, f.CreateKey = have.Name, have.CreatedAt, have.CreateKey
	}
	f.Revision, f.UpdatedAt = t.at, t.now
	t.fleets = t.fleets.put(&f)
	t.emit(api.Event{Type: api.EventFleetUpdated, Key: ref.String(), Fleet: &f})
	t.removeSpares(&f) // the rollout starts those that the changed fleet needs
	return &f, t.scale(&f, was.Replicas)
}

// scale creates, changes and deletes members until they are as f says. members is how many
// there are.
func (t *txn) scale(f *api.Fleet, members int) error {
	for n := members - 1; n >= f.Replicas; n-- {
		t.deleteMember(f, n)
	}
	for n := range f.Replicas {
		ref := f.Member(n)
		have, ok := t.listed(ref)
		switch {
		case !ok:
			t.createMember(f, ref)
		case have.Fleet != f.Name:
			return api.Errorf(api.CodeConflict, "scale fleet %s to %d: instance %s exists and is not the fleet's", f.Ref(), f.Replicas, ref)
		case have.EffectiveWeight() != f.EffectiveWeight():
			i := *have
			i.Weight, i.Revision = f.Weight, t.at
			t.storeInstance(&i)
		}
	}
	t.remove(false, t.retiredFleet(f.Ref())...) // members beyond Replicas
	return nil
}

// createMember creates a member. PutFleet has checked that there is room for all of them.
func (t *txn) createMember(f *api.Fleet, ref api.Ref) {
	weight := f.EffectiveWeight()
	i := &api.Instance{
		Service: ref.Service, ID: ref.ID, Fleet: f.Name, Source: api.SourceFleet,
		Desired: api.DesiredRunning, Weight: &weight, Revision: t.at, CreatedAt: t.now,
	}
	t.keepProgram(i, false)
	t.storeInstance(i)
}

// createSpare creates a spare without weight that runs the given revision, unless its name is taken.
func (t *txn) createSpare(f *api.Fleet, n int, revision uint64) {
	ref := f.Spare(n)
	if _, taken := t.instances.get(ref); taken || n < 0 || n >= api.MaxSpares {
		return
	}
	i := &api.Instance{
		Service: ref.Service, ID: ref.ID, Fleet: f.Name, Source: api.SourceFleet,
		Desired: api.DesiredRunning, Weight: new(0), Revision: t.at, CreatedAt: t.now,
	}
	t.keepProgram(i, false)
	i.ServiceRevision = revision
	t.storeInstance(i)
}

// shiftWeight gives a spare the weight of its fleet.
func (t *txn) shiftWeight(have *api.Instance) {
	if f, ok := t.fleets.get(api.Ref{Service: have.Service, ID: have.Fleet}); ok && have.IsSpare() {
		i := *have
		i.Weight, i.Revision = new(f.EffectiveWeight()), t.at
		t.storeInstance(&i)
	}
}

// drainSpare takes a spare out of the traffic. A request that is on its way still reaches it.
func (t *txn) drainSpare(have *api.Instance) {
	if have.IsSpare() {
		i := *have
		i.Desired, i.Revision = api.DesiredAsleep, t.at
		t.storeInstance(&i)
	}
}

// removeSpares removes the spares of a fleet. What one has written stays with its name, as after
// scaling down: every member that knows spares also knows remains.
func (t *txn) removeSpares(f *api.Fleet) {
	for n := range api.MaxSpares {
		if i, ok := t.instances.get(f.Spare(n)); ok && i.IsSpare() {
			t.remember = true
			t.deleteInstance(i)
		}
	}
}

func (t *txn) deleteMember(f *api.Fleet, n int) {
	if i, ok := t.instances.get(f.Member(n)); ok {
		t.deleteInstance(i)
	}
}

func (c *DeleteFleet) apply(t *txn) (any, error) {
	have, ok := t.fleets.get(c.Ref)
	if !ok {
		retired := t.retiredFleet(c.Ref)
		if len(retired) == 0 || c.Retire || c.IfMatch != nil {
			return nil, notFound("fleet", c.Ref.String())
		}
		t.remove(false, retired...)
		return &api.Fleet{Service: c.Ref.Service, Name: c.Ref.ID}, nil
	}
	if err := match(c.IfMatch, have.Revision, "fleet", c.Ref.String()); err != nil {
		return nil, err
	}
	members := make([]*api.Instance, 0, have.Replicas)
	for n := range have.Replicas {
		if i, ok := t.instances.get(have.Member(n)); ok {
			members = append(members, i)
		}
	}
	t.removeSpares(have)
	t.remove(c.Retire, members...)
	t.deleteFleet(have)
	return have, nil
}

func (t *txn) deleteFleet(f *api.Fleet) {
	t.fleets = t.fleets.delete(f.Ref())
	t.emit(api.Event{Type: api.EventFleetDeleted, Key: f.Ref().String()})
}

// putMember stores the one thing that users may write of a fleet's member: whether it runs.
func (t *txn) putMember(have, put *api.Instance) (*api.Instance, error) {
	if put.Fleet != "" && put.Fleet != have.Fleet || put.Pin != have.Pin || put.EffectiveWeight() != have.EffectiveWeight() {
		return nil, memberConflict("change fleet, pin or weight of", have)
	}
	if put.Desired == have.Desired {
		return have, nil
	}
	i := *have
	i.Desired, i.Revision = put.Desired, t.at
	t.storeInstance(&i)
	return &i, nil
}

func memberConflict(verb string, i *api.Instance) error {
	return api.Errorf(api.CodeConflict, "%s instance %s: it is a member of fleet %s:%s: change or scale the fleet",
		verb, i.Ref(), i.Service, i.Fleet)
}
