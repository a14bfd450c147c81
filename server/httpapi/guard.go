package httpapi

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/password"
)

// hashPasswords replaces the passwords in valid routes by hashes, so that no password enters the log.
// A password that is stored already keeps its hash, and the put changes nothing.
func (s *Server) hashPasswords(c *call, r *api.RoutesRequest) error {
	if !slices.ContainsFunc(r.Put, needsHashes) {
		return nil
	}
	view, err := s.cfg.Consistent(c.ctx) // this server may not know the newest hashes
	if err != nil {
		return err
	}
	c.view = view
	for i := range r.Put {
		p := &r.Put[i]
		if !needsHashes(*p) {
			continue
		}
		for j := range p.Route.Guard.Users {
			u := &p.Route.Guard.Users[j]
			if u.Password == "" {
				u.Hash = handedOver(view, r, p.PasswordsFrom).HashOf(u.Name) // without one the state keeps the route's own
			} else if u.Hash, err = hashFor(c.ctx, u.Password, guardIn(view, p.Route.Name).HashOf(u.Name)); err != nil {
				return err
			}
			u.Password = ""
		}
	}
	return nil
}

func needsHashes(p api.RoutePut) bool {
	return p.Route.Guard != nil && slices.ContainsFunc(p.Route.Guard.Users, func(u api.GuardUser) bool {
		return u.Password != "" || p.PasswordsFrom != ""
	})
}

// hashFor returns the stored hash if it was made of the password, else a new one.
func hashFor(ctx context.Context, plain, stored string) (string, error) {
	if err := ctx.Err(); err != nil {
		return "", err
	}
	if stored != "" && password.Matches(stored, plain) {
		return stored, nil
	}
	return password.Hash(plain)
}

func guardIn(view View, name string) *api.Guard {
	if r, ok := view.Route(name); ok {
		return r.Guard
	}
	return nil
}

// handedOver returns the guard of the route that passwords_from names. It returns nil if the request
// expects another revision of that route: a repeated swap must not swap the passwords back.
func handedOver(view View, r *api.RoutesRequest, name string) *api.Guard {
	from, ok := view.Route(name)
	if !ok {
		return nil
	}
	other := func(n string, ifMatch *uint64) bool { return n == name && ifMatch != nil && *ifMatch != from.Revision }
	if slices.ContainsFunc(r.Put, func(p api.RoutePut) bool { return other(p.Route.Name, p.IfMatch) }) ||
		slices.ContainsFunc(r.Delete, func(d api.RouteDelete) bool { return other(d.Name, d.IfMatch) }) {
		return nil
	}
	return from.Guard
}

// checkGuards reads the guards in a body as strictly as the body itself. A guard with a misspelt
// field would let everybody in.
func checkGuards(object []byte, dst any) error {
	switch dst.(type) {
	case *api.Route:
		return strictly[api.Guard](object, "guard")
	case *api.Guard:
		return strictly[givenUser](object, "users")
	case *api.RoutesRequest:
		return strictly[api.RoutePut](object, "put")
	case *api.RoutePut:
		return strictly[api.Route](object, "route", routeStatusFields()...)
	}
	return nil
}

// givenUser is an [api.GuardUser] as clients write it. Only a server makes a hash.
type givenUser struct {
	Name     string `json:"name"`
	Password string `json:"password"`
}

// strictly checks the member of an object that is a T or a list of them.
func strictly[T any](object []byte, member string, more ...jsonField) error {
	for name, raw := range members(object) {
		if name != member {
			continue
		}
		var all []json.RawMessage
		if json.Unmarshal(raw, &all) != nil {
			all = []json.RawMessage{raw}
		}
		for _, one := range all {
			if err := decodeStrict(one, new(T), append(fieldsOf(reflect.TypeFor[T]()), more...)); err != nil {
				return err
			}
		}
	}
	return nil
}

// routeStatusFields are the fields that a read adds to a route. A body may have them, so that a client
// can put back what it has read.
func routeStatusFields() []jsonField {
	return []jsonField{{name: "effective", ignored: true}, {name: "unguarded", ignored: true}}
}

func ignoringRouteStatus(h handler) handler {
	h.fields = append(h.fields, routeStatusFields()...)
	return h
}

// unguarded lists the ways to a route's backends that its guard does not cover.
func unguarded(view View, r *api.Route) (ways []string) {
	if r.Guard.Empty() {
		return nil
	}
	for i := range r.Backends {
		b := &r.Backends[i]
		svc, ok := view.Service(b.Service)
		if ok && svc.NodePort() != 0 {
			ways = append(ways, fmt.Sprintf("%s listens on port %d, which no guard covers; close that port in the firewall", b.Service, svc.Port))
		}
		switch {
		case ok && svc.Internal && svc.Listen == 0: // its default hosts lead nowhere
		case r.Guard.OpenDefaultHosts:
			ways = append(ways, fmt.Sprintf("the default hosts of %s are open; 'ten routes set %s --default-hosts guarded' closes them", b, r.Name))
		case weighs(view, b) && !guardsService(view, b.Service, r):
			ways = append(ways, fmt.Sprintf("the default host of service %s leads to %s by weight; '%s' closes that way", b.Service, b, zeroWeight(b)))
		}
	}
	for other := range view.Routes() {
		if !other.Guard.Empty() || !passesBy(other, r) {
			continue
		}
		if b := sharedBackend(view, r, other); b != nil {
			ways = append(ways, fmt.Sprintf("route %s leads to %s without a guard; give it a guard or other backends", other.Name, b))
		}
	}
	return slices.Compact(ways)
}

func zeroWeight(b *api.Backend) string {
	if b.Fleet != "" {
		return "ten fleet set " + b.Service + ":" + b.Fleet + " --weight 0"
	}
	return "ten weight " + b.String() + " 0"
}

func wholeService(b *api.Backend) bool { return b.Instance == "" && b.Fleet == "" }

// weighs reports whether an instance or a fleet gets a share of its service's requests. One that does
// not exist yet will get the default share.
func weighs(view View, b *api.Backend) bool {
	ref := api.Ref{Service: b.Service, ID: cmp.Or(b.Instance, b.Fleet)}
	if i, ok := view.Instance(ref); ok && b.Instance != "" {
		return i.EffectiveWeight() > 0
	}
	if f, ok := view.Fleet(ref); ok && b.Fleet != "" {
		return f.EffectiveWeight() > 0
	}
	return !wholeService(b)
}

// guardsService reports whether some guard holds on a service's default host for all paths of r.
func guardsService(view View, service string, r *api.Route) bool {
	open := slices.Clone(r.EffectivePaths())
	for other := range view.Routes() {
		if other.Guard.Empty() || other.Guard.OpenDefaultHosts ||
			!slices.ContainsFunc(other.Backends, func(b api.Backend) bool { return b.Service == service && wholeService(&b) }) {
			continue
		}
		for _, prefix := range other.EffectivePaths() {
			open = slices.DeleteFunc(open, func(path string) bool { return api.PathCovers(prefix, path) })
		}
	}
	return len(open) == 0
}

// passesBy reports whether a route takes requests for a guarded route's paths, on whatever host.
func passesBy(open, guarded *api.Route) bool {
	otherHost := slices.ContainsFunc(open.EffectiveHosts(), func(h string) bool { return !slices.Contains(guarded.EffectiveHosts(), h) })
	for _, o := range open.EffectivePaths() {
		for _, g := range guarded.EffectivePaths() {
			if api.PathCovers(g, o) || otherHost && api.PathCovers(o, g) {
				return true
			}
		}
	}
	return false
}

// sharedBackend returns a backend of r with an instance that other leads to as well; nil for none.
func sharedBackend(view View, r, other *api.Route) *api.Backend {
	for i := range r.Backends {
		for j := range other.Backends {
			if a, b := &r.Backends[i], &other.Backends[j]; a.Service == b.Service && (includes(view, a, b) || includes(view, b, a)) {
				return a
			}
		}
	}
	return nil
}

// includes reports whether backend a leads to the instances of b. Both are of one service.
func includes(view View, a, b *api.Backend) bool {
	switch {
	case a.Instance == b.Instance && a.Fleet == b.Fleet:
		return true
	case wholeService(a):
		return weighs(view, b)
	}
	i, ok := view.Instance(api.Ref{Service: b.Service, ID: b.Instance})
	return ok && a.Fleet != "" && i.Fleet == a.Fleet
}
