// Package localhost tells the requests of somebody at this machine from those of the public.
package localhost

import (
	"net"
	"net/http"
	"net/netip"
	"strings"
)

// proxyHeaders are the traces that proxies and tunnels leave in a request.
var proxyHeaders = [...]string{"Forwarded", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Real-Ip", "Via"}

// Name reports whether a host, with or without a port, can only mean this machine.
func Name(host string) bool {
	if strings.Contains(host, ":") {
		if name, _, err := net.SplitHostPort(host); err == nil {
			host = name
		}
	}
	if strings.HasPrefix(host, "127.") {
		if _, err := netip.ParseAddr(host); err == nil {
			return true
		}
	}
	return host == "localhost" || strings.HasSuffix(host, ".localhost") || host == "::1" || host == "[::1]"
}

// Request reports whether a request comes from this machine, names this machine, and has passed no
// proxy. The address alone is not enough: Caddy connects from this machine, and so does a browser for a
// foreign page. nginx adds no header by default, but speaks HTTP/1.0.
func Request(r *http.Request) bool {
	if !Name(r.Host) || !Name(r.RemoteAddr) || !r.ProtoAtLeast(1, 1) {
		return false
	}
	for _, name := range proxyHeaders {
		if r.Header[name] != nil {
			return false
		}
	}
	return true
}
