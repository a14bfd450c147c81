package auth

import (
	"net/http"
	"net/netip"
	"slices"

	"github.com/tenement-fleet/tenement/internal/localhost"
)

const (
	refusedNoKeys = "This server has no sessions."
	refusedPlain  = "Signing in needs HTTPS, or a browser on the server itself. Turn on settings.tls, " +
		"or open a tunnel with 'ssh -L' and go to 127.0.0.1. 'ten open' on the server prints the command."
	refusedProxy = "Signing in needs HTTPS. The request came through a proxy that the server does not trust. " +
		"Add the proxy's address to settings.trusted_proxies, and have it send X-Forwarded-Proto."
	refusedProxyPlain = "Signing in needs HTTPS. The proxy in front has not sent 'X-Forwarded-Proto: https'. " +
		"Open the https address, and have the proxy send that header."
)

// Refusal says why a request's connection can't carry a session, and what to do. It is empty for HTTPS,
// and for plain HTTP that never leaves this machine.
func (a *Authenticator) Refusal(r *http.Request) string {
	from, _ := netip.ParseAddrPort(r.RemoteAddr)
	trusted := slices.ContainsFunc(a.cfg.TrustedProxies, func(p netip.Prefix) bool { return p.Contains(from.Addr().Unmap().WithZone("")) })
	proto := r.Header.Get("X-Forwarded-Proto")
	switch {
	case a.cfg.Keys == nil:
		return refusedNoKeys
	case trusted && proto == "https":
		return ""
	case trusted && proto != "":
		return refusedProxyPlain
	case r.TLS != nil, localhost.Request(r):
		return ""
	case trusted:
		return refusedProxyPlain
	case proto != "", r.Header["X-Forwarded-For"] != nil, r.Header["Forwarded"] != nil:
		return refusedProxy
	default:
		return refusedPlain
	}
}
