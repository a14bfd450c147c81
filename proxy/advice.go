package proxy

import (
	"net/http"

	"github.com/tenement-fleet/tenement/internal/localhost"
	"github.com/tenement-fleet/tenement/proxy/route"
)

// headerLocal tells another node that the visitor is at the first node's machine.
const headerLocal = "Tenement-Local"

// advice names the command to run about a failure, for a visitor on localhost. It names an instance only
// if the visitor's host does, because tenants' programs are on localhost too.
func (p *Proxy) advice(r *http.Request, f *failure, fromPeer bool) string {
	local := localhost.Request(r)
	if fromPeer {
		local = r.Header[headerLocal] != nil
	}
	if !local || f.status != http.StatusNotFound && f.status < http.StatusBadGateway {
		return ""
	}
	m := p.router.Match(r.Host, r.URL.Path)
	switch {
	case m.Kind == route.Routed:
		return "Run 'ten routes' to see where this address leads."
	case m.Service == nil:
		return "Run 'ten service list' to see the services."
	case m.Kind != route.Direct && f.text == textNoBackend:
		return "Run 'ten ps --all' to see the instances, or 'ten spawn " + m.Service.Name() + ":ID' to start one."
	case m.Kind != route.Direct:
		return "Run 'ten health' for the reason, and 'ten logs " + m.Service.Name() + "' for the program's output."
	}
	name := m.Service.Name() + ":" + m.ID
	if f.text == textNoInstance || f.text == textHeld || f.text == textTooManyNew {
		return "Run 'ten spawn " + name + "' to start it."
	}
	return "Run 'ten health " + name + "' for the reason, and 'ten logs " + name + "' for the program's output."
}
