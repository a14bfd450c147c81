package listen

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/proxy"
	"github.com/tenement-fleet/tenement/proxy/route"
	"github.com/tenement-fleet/tenement/proxy/stream"
)

// destination returns where a name leads on the service's port, or why it leads nowhere. No name, and
// a name of the server itself, lead to the service.
func (v *visitor) destination(name string) (to proxy.Destination, _ stream.Reason, _ error) {
	r := v.cfg.Router
	s, ok := r.Service(v.service)
	if !ok {
		return to, stream.ReasonUnknown, errors.New("the service is deleted")
	}
	m := route.Match{Kind: route.Local}
	if host, _ := route.ParseHost(name); name != "" && host.Name != r.Domain() {
		m = r.MatchListen(name)
		// A client that has found the port by the DNS port sends that name. It stands for the public one.
		if sub, ok := strings.CutSuffix(host.Name, "."+api.InternalDomain); ok && m.Kind == route.Unknown {
			m = r.MatchListen(sub + "." + r.Domain())
		}
	}
	to.Service = v.service
	switch {
	case m.Kind == route.Direct && m.Service == s && m.Target != nil:
		if guard, ok := m.Target.Admits(v.addr); !ok {
			return to, stream.ReasonGuard, errGuard(guard)
		}
		to.ID = m.ID
	case m.Kind == route.Local, m.Kind == route.Weighted && m.Service == s:
		if v.unnamed = true; !s.Weighs(v.admitted) {
			if t := s.Pick(nil); t != nil {
				guard, _ := t.Admits(v.addr)
				return to, stream.ReasonGuard, errGuard(guard)
			}
		}
		to.Pick = func(avoid *route.Target) *route.Target { return s.PickAmong(avoid, v.admitted) }
	case m.Kind == route.Routed && v.owns(m.Route.Spec()):
		return v.routed(m)
	default:
		return to, stream.ReasonUnknown, fmt.Errorf("the name %.253q leads to no instance of the service", name)
	}
	return to, "", nil
}

// owns reports whether a stored route leads to the service, and to no other.
func (v *visitor) owns(r *api.Route) bool {
	return len(r.Backends) > 0 && !slices.ContainsFunc(r.Backends, func(b api.Backend) bool { return b.Service != v.service })
}

// routed is destination for a stored route.
func (v *visitor) routed(m route.Match) (to proxy.Destination, _ stream.Reason, _ error) {
	switch spec := m.Route.Spec(); {
	case m.Guard != nil && (!m.Guard.Allows(v.addr) || m.Guard.AsksPassword()):
		return to, stream.ReasonGuard, errGuard(spec.Name)
	case spec.Mode == api.RoutePause, spec.Mode == api.RouteMaintenance:
		return to, stream.ReasonUnavailable, fmt.Errorf("route %s is in the mode %s", spec.Name, spec.Mode)
	}
	return proxy.Destination{Service: v.service, Pick: m.Route.Pick}, "", nil
}

func (v *visitor) admitted(t *route.Target) bool {
	_, ok := t.Admits(v.addr)
	return ok
}

func errGuard(route string) error {
	return fmt.Errorf("the guard of route %s does not allow the address, or asks for a password, which a TCP connection can't give", route)
}
