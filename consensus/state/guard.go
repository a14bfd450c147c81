package state

import "github.com/tenement-fleet/tenement/api"

// guardAfter returns the guard of a route after a put; nil for none. have is the present route, nil
// for none. A put without a guard keeps the present guard, because older clients do not know the
// field. A user without a hash keeps the present hash.
func guardAfter(put, have *api.Route) (*api.Guard, error) {
	var was *api.Guard
	if have != nil {
		was = have.Guard
	}
	switch {
	case put.Guard == nil:
		return was, nil
	case put.Guard.Empty():
		return nil, nil
	}
	g := put.Guard.Clone()
	for i := range g.Users {
		u := &g.Users[i]
		if u.Hash == "" {
			u.Hash = was.HashOf(u.Name)
		}
		if u.Hash == "" {
			return nil, api.Errorf(api.CodeInvalid, "put route %s: user %s is new and has no password: give one", put.Name, u.Name)
		}
	}
	return g, nil
}

// leaves reports whether the put leaves the present route as it is.
func (c *PutRoute) leaves(have *api.Route) bool {
	r := c.Route
	var err error
	r.Guard, err = guardAfter(&r, have)
	return err == nil && have.Equal(&r)
}
