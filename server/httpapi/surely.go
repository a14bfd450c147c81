package httpapi

import (
	"context"

	"github.com/tenement-fleet/tenement/api"
)

// surely is the view of a call that changes something. What it lacks may have been made through
// another node a moment ago: before it says so it takes the newest view there is.
type surely struct {
	View
	newest func() (View, error)
	asked  bool
	makes  string // the object that the call itself may make, which needn't be there
}

// surelyView returns the view for a call that changes something.
func (s *Server) surelyView(ctx context.Context, c *call, e *endpoint) View {
	v := &surely{View: c.view, newest: func() (View, error) { return s.cfg.Consistent(ctx) }}
	if e.method == "PUT" {
		v.makes = c.object
	}
	return v
}

// find looks something up, again in the newest view if it is not there.
func find[K, T any](v *surely, name string, key K, in func(View, K) (T, bool)) (T, bool) {
	out, ok := in(v.View, key)
	if ok || v.asked || name == v.makes {
		return out, ok
	}
	v.asked = true
	if newer, err := v.newest(); err == nil { // else nothing can be changed, which the caller hears then
		v.View = newer
	}
	return in(v.View, key)
}

// Service implements [View].
func (v *surely) Service(name string) (*api.Service, bool) {
	return find(v, name, name, View.Service)
}

// Instance implements [View].
func (v *surely) Instance(ref api.Ref) (*api.Instance, bool) {
	return find(v, ref.String(), ref, View.Instance)
}

// Fleet implements [View].
func (v *surely) Fleet(ref api.Ref) (*api.Fleet, bool) {
	return find(v, ref.String(), ref, View.Fleet)
}

// Route implements [View].
func (v *surely) Route(name string) (*api.Route, bool) { return find(v, name, name, View.Route) }

// Token implements [View].
func (v *surely) Token(id string) (*api.Token, bool) { return find(v, id, id, View.Token) }

// JoinToken implements [View].
func (v *surely) JoinToken(id string) (*api.JoinToken, bool) { return find(v, id, id, View.JoinToken) }
