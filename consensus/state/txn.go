package state

import (
	"cmp"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// txn is one command at work: a copy of the data that it may change, kept only if the
// command succeeds.
type txn struct {
	data
	at      uint64    // the index if the command has an effect
	now     time.Time // the command's time
	changed bool      // whether the command has had an effect
	events  []api.Event
	// remember has names keep the data of instances that are removed.
	remember bool
}

func (t *txn) emit(e api.Event) {
	t.changed = true
	e.Index = t.at
	t.events = append(t.events, e)
}

// match checks an If-Match condition against the current revision, which is 0 for an object
// that does not exist.
func match(want *uint64, have uint64, kind, key string) error {
	if want == nil || *want == have {
		return nil
	}
	if have == 0 {
		return api.Errorf(api.CodeStaleRevision, "change %s %s: it does not exist, so it has no revision %d", kind, key, *want)
	}
	return api.Errorf(api.CodeStaleRevision, "change %s %s: its revision is %d, not %d", kind, key, have, *want)
}

// repeated reports whether a put that only creates finds its own work: its first answer did
// not reach the sender. key is that of the put, have that of the existing object.
func repeated(ifMatch *uint64, key, have string) bool {
	return ifMatch != nil && *ifMatch == 0 && key != "" && key == have
}

func notFound(kind, key string) error {
	return api.Errorf(api.CodeNotFound, "find %s %s: it does not exist", kind, key)
}

func noKey(field string) error {
	return api.Errorf(api.CodeInvalid, "read command: %s is empty", field)
}

func (c *InitCluster) apply(t *txn) (any, error) {
	switch t.clusterID {
	case c.ClusterID:
		return c.ClusterID, nil
	case "":
		t.clusterID, t.changed = c.ClusterID, true
		return c.ClusterID, nil
	default:
		return nil, api.Errorf(api.CodeConflict, "name cluster %s: it is already cluster %s", c.ClusterID, t.clusterID)
	}
}

func (c *PutService) apply(t *txn) (any, error) {
	if c.Service.Name == "" {
		return nil, noKey("service.name")
	}
	var revision uint64
	if have, ok := t.services.get(c.Service.Name); ok {
		if repeated(c.IfMatch, c.Service.CreateKey, have.spec.CreateKey) {
			return have.spec, nil
		}
		revision = have.spec.Revision
	}
	if err := match(c.IfMatch, revision, "service", c.Service.Name); err != nil {
		return nil, err
	}
	if err := t.checkFiles(&c.Service); err != nil {
		return nil, err
	}
	return t.putService(c.Service, c.Rollout), nil
}

// putService stores what users write of s. With rollout, the instances get a changed program
// one after the other, else all at once. A service with a bundle or a ledger always has rollouts.
func (t *txn) putService(s api.Service, rollout bool) *api.Service {
	fromFile := s.Source == api.SourceFile
	have, ok := t.services.get(s.Name)
	t.inherit(&s, have)
	if ok && (rollout || s.HasBundle() || have.ledger != nil || have.spec.Rollout != nil) {
		d := t.draft(have)
		if fromFile {
			d.keepEdits(&s)
			d.keepImage(&s)
		}
		if !d.declare(&s, fromFile) && len(d.Edited) == len(have.history().Edited) && d.FileImage == have.history().FileImage {
			return have.spec
		}
		return d.store()
	}
	switch {
	case ok && have.spec.Equal(&s):
		return have.spec
	case s.HasBundle():
		return t.newDraft(&s).store()
	}
	s.Revision, s.UpdatedAt = t.at, t.now
	t.storeService(&s, nil)
	t.forgetUnfit(s.Name, "")
	return &s
}

// inherit clears what users don't write of s, and gives it what it keeps of have, which may be nil.
func (t *txn) inherit(s *api.Service, have *service) {
	s.CreatedAt, s.Rollout, s.Built, s.ProgramRevision = t.now, nil, "", 0
	if have != nil {
		s.Name, s.CreatedAt, s.CreateKey = have.spec.Name, have.spec.CreatedAt, have.spec.CreateKey
		s.Bundle = cmp.Or(s.Bundle, have.spec.Bundle)
	}
	if s.Bundle == api.BundleNone || s.Image != "" {
		s.Bundle = ""
	}
}

func (t *txn) storeService(s *api.Service, revisions []*api.Service) {
	t.dropUndeclared(s)
	t.dropReplicas(s)
	t.setService(s, revisions)
	t.emit(api.Event{Type: api.EventServiceUpdated, Key: s.Name, Service: s})
}

func (c *DeleteService) apply(t *txn) (any, error) {
	have, ok := t.services.get(c.Name)
	if !ok {
		return nil, notFound("service", c.Name)
	}
	if err := match(c.IfMatch, have.spec.Revision, "service", c.Name); err != nil {
		return nil, err
	}
	t.deleteService(c.Name)
	return have.spec, nil
}

func (t *txn) deleteService(name string) {
	for i := range ofService(t.instances, name) {
		t.deleteInstance(i)
	}
	for f := range ofService(t.fleets, name) {
		t.deleteFleet(f)
	}
	t.services, t.rolling = t.services.delete(name), t.rolling.delete(name)
	t.runs.drop(api.Ref{Service: name})
	t.emit(api.Event{Type: api.EventServiceDeleted, Key: name})
}

func (c *PutInstance) apply(t *txn) (any, error) {
	ref := c.Instance.Ref()
	if ref.ID == "" {
		return nil, noKey("instance.id")
	}
	var revision uint64
	if have, ok := t.listed(ref); ok {
		if key := c.Instance.CreateKey; key != nil && have.CreateKey != nil && repeated(c.IfMatch, *key, *have.CreateKey) {
			return have, nil
		}
		revision = have.Revision
	}
	if err := match(c.IfMatch, revision, "instance", ref.String()); err != nil {
		return nil, err
	}
	return t.putWithSettings(c.Instance)
}

// putInstance stores what users write of i. The rest stays as it is. A new instance starts
// without it, unless a retired one has the name: it takes over that one's program.
func (t *txn) putInstance(i api.Instance, fresh bool) (*api.Instance, error) {
	have, exists := t.listed(i.Ref())
	if _, any := t.instances.get(i.Ref()); any && fresh {
		return nil, api.Errorf(api.CodeConflict, "create instance %s without data: it exists: remove it first", i.Ref())
	}
	switch {
	case exists && have.Equal(&i):
		return have, nil
	case exists && have.Fleet != "":
		return t.putMember(have, &i)
	case i.Fleet != "":
		return nil, api.Errorf(api.CodeConflict, "put instance %s: only scaling fleet %s:%s makes members of it", i.Ref(), i.Service, i.Fleet)
	}
	if exists {
		i.ID, i.CreatedAt, i.CreateKey = have.ID, have.CreatedAt, have.CreateKey
	} else if err := t.roomFor(i.Ref()); err != nil {
		return nil, err
	} else {
		i.CreatedAt = t.now
	}
	i.Revision, i.RetiredAt = t.at, nil
	t.keepProgram(&i, fresh)
	t.storeInstance(&i)
	return &i, nil
}

// keepProgram gives i what the leader and the node have written of the instance that has its
// name. If there is none, i gets the data that the last one left, unless it is to start fresh.
func (t *txn) keepProgram(i *api.Instance, fresh bool) {
	was, ok := t.instances.get(i.Ref())
	if !ok {
		was = t.takeRemains(i.Ref(), fresh)
	}
	i.Node, i.Generation, i.Observed = was.Node, was.Generation, was.Observed
	i.Previous, i.DataNode, i.Ending, i.ServiceRevision = was.Previous, was.DataNode, was.Ending, was.ServiceRevision
	i.Unfit = was.Unfit
}

func (t *txn) roomFor(ref api.Ref) error {
	s, ok := t.services.get(ref.Service)
	if !ok {
		return api.Errorf(api.CodeNotFound, "create instance %s: service %s does not exist", ref, ref.Service)
	}
	if s.instances >= s.spec.MaxInstances {
		return api.Errorf(api.CodeConflict, "create instance %s: service %s has %d instances, its max_instances is %d",
			ref, ref.Service, s.instances, s.spec.MaxInstances)
	}
	return nil
}

func (t *txn) storeInstance(i *api.Instance) {
	t.compact(i)
	t.checkReplica(i)
	t.setInstance(i)
	t.emit(api.Event{Type: api.EventInstanceUpdated, Key: i.Ref().String(), Instance: i})
}

func (c *DeleteInstance) apply(t *txn) (any, error) {
	have, ok := t.instances.get(c.Ref)
	if !ok || have.RetiredAt != nil && (c.Retire || c.IfMatch != nil) {
		return nil, notFound("instance", c.Ref.String())
	}
	if err := match(c.IfMatch, have.Revision, "instance", c.Ref.String()); err != nil {
		return nil, err
	}
	if have.Fleet != "" && have.RetiredAt == nil {
		return nil, memberConflict("delete", have)
	}
	t.remove(c.Retire, have)
	return have, nil
}

// deleteInstance removes an instance. The event of a retired one carries the instance, because
// for users it was gone before.
func (t *txn) deleteInstance(i *api.Instance) {
	t.keepRemains(i)
	t.removeInstance(i)
	t.runs.drop(i.Ref())
	e := api.Event{Type: api.EventInstanceDeleted, Key: i.Ref().String()}
	if i.RetiredAt != nil {
		e.Instance = i
	}
	t.emit(e)
}

func (c *PutToken) apply(t *txn) (any, error) {
	k := c.Token
	if k.ID == "" {
		return nil, noKey("token.id")
	}
	k.CreatedAt = t.now
	have, ok := t.tokens.get(k.ID)
	if !ok {
		have = &api.Token{}
	}
	if repeated(c.IfMatch, k.CreateKey, have.CreateKey) {
		return have, nil
	}
	if err := match(c.IfMatch, have.Revision, "token", k.ID); err != nil {
		return nil, err
	}
	if ok {
		if have.Equal(&k) {
			return have, nil
		}
		k.CreatedAt, k.CreateKey = have.CreatedAt, have.CreateKey
	}
	k.Revision = t.at
	t.tokens = t.tokens.put(&k)
	t.emit(api.Event{Type: api.EventTokenUpdated, Key: k.ID, Token: &k})
	return &k, nil
}

func (c *DeleteToken) apply(t *txn) (any, error) {
	have, ok := t.tokens.get(c.ID)
	if !ok {
		return nil, notFound("token", c.ID)
	}
	t.tokens = t.tokens.delete(c.ID)
	t.emit(api.Event{Type: api.EventTokenDeleted, Key: c.ID})
	return have, nil
}
