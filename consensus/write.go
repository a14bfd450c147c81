package consensus

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
)

// completed returns a copy of an object with its defaults, if it is valid then.
func completed[T any, P interface {
	*T
	SetDefaults()
	Validate() error
}](object P) (T, error) {
	c := *object
	P(&c).SetDefaults()
	if s, ok := any(&c).(*api.Service); ok {
		return c, validateService(s)
	}
	return c, P(&c).Validate()
}

// stored returns the object that a command resulted in.
func stored[T any](res state.Result, err error) (T, error) {
	object, ok := res.Object.(T)
	if err == nil && !ok {
		err = fmt.Errorf("commit write: got a %T, want a %T", res.Object, object)
	}
	return object, err
}

// indexOf returns the index at which a command took effect.
func indexOf(res state.Result, err error) (uint64, error) { return res.Index, err }

func errorOf(_ state.Result, err error) error { return err }

// PutService creates or replaces a service, after defaults and checks, and returns it as
// stored. A put of what is already there writes nothing. IfMatch, where given, must be
// the revision that it replaces, 0 for none.
func (n *Node) PutService(ctx context.Context, s *api.Service, ifMatch *uint64) (*api.Service, error) {
	c, err := completed(s)
	if err != nil {
		return nil, err
	}
	c.Rollout, c.Built, c.ProgramRevision = nil, "", 0
	put := &state.PutService{Service: c, IfMatch: ifMatch, Rollout: n.needsRollout(&c)}
	return stored[*api.Service](n.submit(ctx, &state.Command{PutService: put}))
}

// needsRollout reports whether a service is to reach its instances by a rollout: it changes what
// they are started from, and every member can read the steps. Until then each member brings it
// to its own instances. What needs no rollout does not ask for one, so that older members, and
// whoever reads a snapshot, can do without knowing them.
func (n *Node) needsRollout(s *api.Service) bool {
	v := n.View()
	have, ok := v.Service(s.Name)
	matters := v.InstanceCount(s.Name) > 0 || v.StateVersion() >= rolloutVersion // to instances, or to the history
	return ok && matters && !s.SameProgram(have) && v.MinStateVersion() >= rolloutVersion
}

const rolloutVersion = 5

// DeleteService removes a service and its instances, and returns the index at which
// they are gone.
func (n *Node) DeleteService(ctx context.Context, name string, ifMatch *uint64) (uint64, error) {
	return indexOf(n.submit(ctx, &state.Command{DeleteService: &state.DeleteService{Name: name, IfMatch: ifMatch}}))
}

// PutInstance creates an instance or replaces what users write of it; see
// [Node.PutService].
func (n *Node) PutInstance(ctx context.Context, i *api.Instance, ifMatch *uint64) (*api.Instance, error) {
	c, err := completed(i)
	if err != nil {
		return nil, err
	}
	return stored[*api.Instance](n.submit(ctx, &state.Command{PutInstance: &state.PutInstance{Instance: c, IfMatch: ifMatch}}))
}

// Reseal replaces sealed variables of instances; see [state.Reseal].
func (n *Node) Reseal(ctx context.Context, values []state.Resealed) error {
	return errorOf(n.submit(ctx, &state.Command{Reseal: &state.Reseal{Values: values}}))
}

// DeleteInstance removes an instance, and returns the index at which it is gone for users. While
// a stored route leads to it, it is retired first, unless it is to end now.
func (n *Node) DeleteInstance(ctx context.Context, ref api.Ref, ifMatch *uint64, now bool) (uint64, error) {
	if err := ref.Validate(); err != nil {
		return 0, err
	}
	return indexOf(n.submit(ctx, &state.Command{DeleteInstance: &state.DeleteInstance{Ref: ref, IfMatch: ifMatch, Retire: !now}}))
}

// PutFleet creates or replaces a fleet, and with it its members; see [Node.PutService].
func (n *Node) PutFleet(ctx context.Context, f *api.Fleet, ifMatch *uint64) (*api.Fleet, error) {
	c, err := completed(f)
	if err != nil {
		return nil, err
	}
	return stored[*api.Fleet](n.submit(ctx, &state.Command{PutFleet: &state.PutFleet{Fleet: c, IfMatch: ifMatch}}))
}

// DeleteFleet removes a fleet and its members; see [Node.DeleteInstance].
func (n *Node) DeleteFleet(ctx context.Context, ref api.Ref, ifMatch *uint64, now bool) (uint64, error) {
	if err := ref.Validate(); err != nil {
		return 0, err
	}
	return indexOf(n.submit(ctx, &state.Command{DeleteFleet: &state.DeleteFleet{Ref: ref, IfMatch: ifMatch, Retire: !now}}))
}

// PutRoute creates or replaces a route; see [Node.PutService].
func (n *Node) PutRoute(ctx context.Context, r *api.Route, ifMatch *uint64) (*api.Route, error) {
	c, err := completed(r.Clone())
	if err = cmp.Or(err, checkHashed(r)); err != nil {
		return nil, err
	}
	return stored[*api.Route](n.submit(ctx, &state.Command{PutRoute: &state.PutRoute{Route: c, IfMatch: ifMatch}}))
}

// checkHashed keeps passwords out of the log. Whoever takes a request replaces them by hashes.
func checkHashed(r *api.Route) error {
	if r.Guard != nil && slices.ContainsFunc(r.Guard.Users, func(u api.GuardUser) bool { return u.Password != "" }) {
		return api.Errorf(api.CodeInternal, "put route %s: a password is not hashed", r.Name)
	}
	return nil
}

// DeleteRoute removes a route, and returns the index at which it is gone.
func (n *Node) DeleteRoute(ctx context.Context, name string, ifMatch *uint64) (uint64, error) {
	return indexOf(n.submit(ctx, &state.Command{DeleteRoute: &state.DeleteRoute{Name: name, IfMatch: ifMatch}}))
}

// ChangeRoutes makes, changes and removes routes in one step, and returns those of Put.
func (n *Node) ChangeRoutes(ctx context.Context, r api.RoutesRequest) ([]*api.Route, error) {
	r.Put = slices.Clone(r.Put)
	c := &state.ChangeRoutes{}
	for i := range r.Put {
		p := &r.Put[i]
		p.Route = *p.Route.Clone()
		p.Route.SetDefaults()
		if err := checkHashed(&p.Route); err != nil {
			return nil, err
		}
		c.Put = append(c.Put, state.PutRoute{Route: p.Route, IfMatch: p.IfMatch})
	}
	for _, d := range r.Delete {
		c.Delete = append(c.Delete, state.DeleteRoute(d))
	}
	if err := r.Validate(); err != nil {
		return nil, err
	}
	return stored[[]*api.Route](n.submit(ctx, &state.Command{ChangeRoutes: c}))
}

// PutToken creates or replaces a token; see [Node.PutService].
func (n *Node) PutToken(ctx context.Context, t *api.Token, ifMatch *uint64) (*api.Token, error) {
	c, err := completed(t)
	if err != nil {
		return nil, err
	}
	return stored[*api.Token](n.submit(ctx, &state.Command{PutToken: &state.PutToken{Token: c, IfMatch: ifMatch}}))
}

// DeleteToken removes a token, and returns the index at which it is gone.
func (n *Node) DeleteToken(ctx context.Context, id string) (uint64, error) {
	return indexOf(n.submit(ctx, &state.Command{DeleteToken: &state.DeleteToken{ID: id}}))
}

// SyncFile makes the state hold what this node's tenement.toml declares, in one step; see
// [state.SyncFile].
func (n *Node) SyncFile(ctx context.Context, services []*api.Service, instances []api.Ref) error {
	return n.SyncFileWith(ctx, services, instances, nil)
}

// SyncFileWith is [Node.SyncFile] with settings for some of the instances. The caller has checked
// them and sealed their secrets.
func (n *Node) SyncFileWith(ctx context.Context, services []*api.Service, instances []api.Ref, settings []state.DeclaredSettings) error {
	c := &state.SyncFile{
		Node: n.id.ID, Services: make([]api.Service, len(services)), Instances: instances, Retire: true,
		Settings: settings,
	}
	for i, s := range services {
		declared := *s
		declared.Source, declared.Rollout = api.SourceFile, nil
		var err error
		if c.Services[i], err = completed(&declared); err != nil {
			return err
		}
		c.Rollout = c.Rollout || n.needsRollout(&c.Services[i])
	}
	for _, ref := range instances {
		if err := ref.Validate(); err != nil {
			return err
		}
	}
	return errorOf(n.submit(ctx, &state.Command{SyncFile: c}))
}
