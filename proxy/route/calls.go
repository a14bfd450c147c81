package route

import (
	"errors"
	"slices"
	"strings"

	"github.com/tenement-fleet/tenement/api"
)

// Why a call leads nowhere. The error follows from the rules and from what the caller may call, so it does
// not tell whether another tenant exists.
var (
	ErrNoService  = errors.New("there is no such service")
	ErrRefused    = errors.New("the call is not allowed")
	ErrNoInstance = errors.New("there is no such instance")
)

// Call is an instance's use of an internal name. To has no id if the name is that of a service. As a
// net.Addr, a Call is the remote address of the caller's connection, which no visitor can choose.
type Call struct{ From, To api.Ref }

const callPrefix = "call "

// Network implements net.Addr.
func (Call) Network() string { return api.InternalDomain }

// String implements net.Addr.
func (c Call) String() string {
	return callPrefix + c.From.Service + ":" + c.From.ID + " " + c.To.Service + ":" + c.To.ID
}

// ParseCall reads the result of [Call.String]. It returns false for any other address.
func ParseCall(remote string) (c Call, ok bool) {
	if remote, ok = strings.CutPrefix(remote, callPrefix); ok {
		from, to, _ := strings.Cut(remote, " ")
		c.From.Service, c.From.ID, _ = strings.Cut(from, ":")
		c.To.Service, c.To.ID, _ = strings.Cut(to, ":")
	}
	return c, ok
}

// Reach returns where a call goes: to one instance, or by weight among those that the caller may call. It
// takes no lock. The error is one of those above.
func (r *Router) Reach(c Call) (Match, error) {
	s, ok := r.Service(c.To.Service)
	if !ok {
		return Match{}, ErrNoService
	}
	a := Among{from: c.From, called: s, spec: s.Spec()}
	if a.spec == nil {
		return Match{}, ErrNoService
	}
	if caller, ok := r.Service(c.From.Service); ok && len(a.spec.Allow) == 0 {
		if spec := caller.Spec(); spec != nil && a.spec.SharesFileWith(spec) {
			a.sibling = caller
		}
	}
	if c.To.ID != "" {
		return a.instance(c.To.ID)
	}
	return a.service()
}

// Among holds the instances of a service that one caller may call.
type Among struct {
	from    api.Ref
	called  *Service
	spec    *api.Service // of called
	sibling *Service     // the caller's, if it may call the shared instances
}

// named reports whether the rule lets the caller call an id, whether or not the instance exists. The empty
// id stands for any that is not the caller's.
func (a *Among) named(id string) bool {
	if len(a.spec.Allow) == 0 {
		return id == a.from.ID
	}
	to := api.Ref{Service: a.called.name, ID: id}
	return slices.ContainsFunc(a.spec.Allow, func(c api.Callers) bool { return c.Match(a.from, to) })
}

// sharedID is the id that ten suggests for a service's only instance.
const sharedID = "main"

// shares reports whether the caller may call an instance because it is shared.
func (a *Among) shares(t *Target) bool {
	inst := t.listed()
	if a.sibling == nil || !mayBeShared(a.spec, inst) {
		return false
	}
	if inst.Fleet != "" {
		return true
	}
	if inst.ID != sharedID && a.called.hasOtherThan(t) { // then its instances may be tenants'
		return false
	}
	namesake, ok := a.sibling.Target(inst.ID)
	if !ok {
		return true
	}
	// Any visitor can make an instance with a request. That must not cut the tenants off from cache:main.
	tenant := namesake.instance.Load()
	return inst.ID == sharedID && a.sibling != a.called && tenant != nil && tenant.Source == api.SourceRequest
}

func (s *Service) hasOtherThan(only *Target) bool {
	for t := range s.instances.Load().all() {
		if t != only && t.listed() != nil {
			return true
		}
	}
	return false
}

func mayBeShared(spec *api.Service, inst *api.Instance) bool {
	return inst != nil && (inst.Fleet != "" || spec.FileDeclares(inst))
}

// listed returns the instance, unless it is deleted or retired. The target may be nil.
func (t *Target) listed() *api.Instance {
	if t == nil {
		return nil
	}
	if inst := t.instance.Load(); inst != nil && inst.RetiredAt == nil {
		return inst
	}
	return nil
}

func (a *Among) instance(id string) (Match, error) {
	t, _ := a.called.Target(id)
	switch {
	case !a.named(id) && !a.shares(t):
		return Match{}, ErrRefused
	case t.listed() == nil:
		return Match{}, ErrNoInstance
	}
	return Match{Kind: Direct, Service: a.called, Target: t, ID: id}, nil
}

func (a *Among) service() (Match, error) {
	own, err := a.instance(a.from.ID)
	if err == nil {
		// The number of a fleet's member names no tenant. So members go by weight where they may.
		if inst := own.Target.listed(); inst != nil && inst.Fleet == "" {
			return own, nil
		}
	}
	switch {
	case a.named(""):
		return Match{Kind: Weighted, Service: a.called}, nil
	case a.sibling != nil && slices.ContainsFunc(a.called.currentShared(a.spec).all, a.shares):
		return Match{Kind: Weighted, Service: a.called, Among: a}, nil
	case err == nil:
		return own, nil
	}
	return Match{}, ErrRefused
}

// Pick is [Service.Pick] among the instances that the caller may call.
func (a *Among) Pick(avoid *Target) *Target {
	b := a.called.currentShared(a.spec).balancer
	if b.total == 0 {
		return nil
	}
	var fallback *Target
	t := b.draw(&a.called.sharedCursor, func(t *Target) bool {
		if !a.shares(t) {
			return false
		}
		if fallback == nil || t == avoid && t.State() == Open {
			fallback = t
		}
		return t != avoid && t.pickable(t.State())
	})
	if t == nil {
		return fallback
	}
	return t
}

// shared holds the instances of a service that may be shared, so that a call does not go through all
// tenants. It is immutable.
type shared struct {
	spec     *api.Service
	all      []*Target
	balancer *balancer
}

// currentShared returns the shared instances, as [Service.current] returns the balancer.
func (s *Service) currentShared(spec *api.Service) *shared {
	old, version := s.shared.Load(), s.version.Load()+s.declared.Load()
	if old != nil && old.spec == spec && old.balancer.version == version {
		return old
	}
	next := &shared{spec: spec}
	for t := range s.instances.Load().all() {
		if mayBeShared(spec, t.listed()) {
			next.all = append(next.all, t)
		}
	}
	next.balancer = s.balance(version, slices.Values(next.all))
	s.shared.CompareAndSwap(old, next)
	return next
}
