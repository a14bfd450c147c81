package proxy

import (
	"net/http"

	"github.com/tenement-fleet/tenement/proxy/route"
)

// HeaderCaller names the instance that has sent a request to an internal name. Like every field that
// begins with Tenement-, it is dropped from what clients send.
const HeaderCaller = "Tenement-Caller"

// callerAddress is the client address of every call. It is no loopback address, which programs trust.
const callerAddress = "198.19.0.0:0"

// WithCalls returns a handler that serves the requests whose remote address is a [route.Call], and leaves
// all others to public. reach says where a call goes. The Host field of a call decides nothing.
func (p *Proxy) WithCalls(public http.Handler, reach func(route.Call) (route.Match, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c, ok := route.ParseCall(r.RemoteAddr)
		if !ok {
			public.ServeHTTP(w, r)
			return
		}
		r.RemoteAddr = callerAddress
		p.Logged(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			m, err := reach(c)
			switch {
			case err != nil:
				p.fail(w, r, &failure{status: http.StatusNotFound, text: textUnknownHost, cause: err})
			case r.Method == http.MethodConnect || r.Method == http.MethodTrace:
				p.fail(w, r, &failure{status: http.StatusMethodNotAllowed, text: textMethod})
			default:
				m.Caller = &c.From
				p.forward(w, r, m, false) //nolint:contextcheck // the request carries it
			}
		})).ServeHTTP(w, r)
	})
}

// callerName returns the value of HeaderCaller; "" for a visitor's request.
func (c *call) callerName() string {
	switch {
	case c.caller != nil:
		return c.caller.String()
	case c.peer:
		return c.r.Header.Get(HeaderCaller)
	}
	return ""
}
