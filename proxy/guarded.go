package proxy

import (
	"errors"
	"net/http"

	"github.com/tenement-fleet/tenement/proxy/guard"
	"github.com/tenement-fleet/tenement/proxy/route"
)

// headerConsumed keeps an Authorization field that a guard has consumed, for a request that is matched
// again. No client can send a name with a space, and no field that begins with Tenement- is forwarded.
const headerConsumed = "Tenement-Consumed Authorization"

// match returns where a request goes, if the guard there lets it in. The error is a *failure or
// errClientGone.
func (p *Proxy) match(r *http.Request) (route.Match, error) {
	m := p.router.Match(r.Host, r.URL.Path)
	switch {
	case m.Kind == route.Misspelt, (r.URL.RawPath != "" || r.URL.Opaque != "") && p.guardedAsSent(r, m):
		return m, &failure{status: http.StatusBadRequest, text: textMisspelt}
	case m.Guard != nil:
		return m, p.admit(r, m.Guard)
	}
	return m, nil
}

// guardedAsSent reports whether another guard holds for the path as it was sent. A program may take %2F
// for a part of a segment, where the router has read a slash.
func (p *Proxy) guardedAsSent(r *http.Request, m route.Match) bool {
	path := r.URL.RawPath
	if r.URL.Opaque != "" { // "http:admin" reaches the program as "admin"
		path = "/" + r.URL.Opaque
	}
	sent := p.router.Match(r.Host, path)
	return r.URL.Opaque != "" && sent.Kind == route.Misspelt || sent.Guard != nil && sent.Guard != m.Guard
}

// admit returns why a guard refuses a request, or nil. The address comes first, so that strangers can't
// try passwords.
func (p *Proxy) admit(r *http.Request, g *guard.Guard) error {
	addr := p.clientAddr(r)
	if !g.Allows(addr) {
		f := &failure{status: http.StatusForbidden, text: textForbidden}
		if addr.IsValid() {
			f.text += " Your address is " + addr.String() + "."
		}
		return f
	}
	if !g.AsksPassword() {
		return nil
	}
	if given, ok := r.Header["Authorization"]; ok {
		r.Header[headerConsumed] = given
		delete(r.Header, "Authorization")
	}
	err := guard.ErrWrong
	basic := http.Request{Header: http.Header{"Authorization": r.Header[headerConsumed]}}
	if name, password, ok := basic.BasicAuth(); ok {
		err = p.passwords.Check(r.Context(), g, networkOf(addr), name, password)
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, guard.ErrWrong):
		return &failure{status: http.StatusUnauthorized, text: textPassword, realm: g.Route()}
	case errors.Is(err, guard.ErrBusy):
		return &failure{status: http.StatusServiceUnavailable, text: textBusy, retryAfter: retryHeld, cause: err}
	default:
		return errClientGone
	}
}
