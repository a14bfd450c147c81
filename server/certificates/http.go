package certificates

import (
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
)

// Handler answers the authority, and sends visitors to HTTPS. All other requests go to next.
func (k *Keeper) Handler(next http.Handler) http.Handler {
	if !k.cfg.Enabled { // a host that leads here could not be served, so its check must fail
		return next
	}
	hsts := "max-age=" + strconv.Itoa(int(k.cfg.HSTS.Seconds()))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		token, challenged := strings.CutPrefix(r.URL.Path, challengePath)
		switch {
		case challenged && k.answerAuthority(w, r, token):
			return
		case r.TLS != nil:
			if k.cfg.HSTS > 0 && k.isTrusted(hostOf(r)) {
				w.Header().Set("Strict-Transport-Security", hsts)
			}
		case !challenged && mayRedirect(r) && (!isPlainPath(r.URL.Path) || k.cfg.AsksPassword(r.Host, r.URL.Path)):
			if host, now := hostOf(r), k.cfg.Now(); k.find(host, now).valid(now) && k.cfg.Knows(host) {
				http.Redirect(w, r, k.secureURL(r, host), http.StatusPermanentRedirect) //nolint:gosec // the host is one of the cluster's
				return
			}
		}
		next.ServeHTTP(w, r)
	})
}

// answerAuthority reports whether the token is the cluster's. A program may order certificates too.
func (k *Keeper) answerAuthority(w http.ResponseWriter, r *http.Request, token string) bool {
	var answer string
	if strings.HasPrefix(token, probePrefix) {
		answer = probeAnswer(k.cfg.State.ClusterID(), token)
	} else if open := k.openChallenge(r.Context(), hostOf(r)); token != "" && open.Token == token {
		answer = open.KeyAuthorization
	} else {
		return false
	}
	w.Header().Set("Content-Type", "text/plain")
	w.Header().Set("Cache-Control", "no-store")
	_, _ = io.WriteString(w, answer) //nolint:gosec // a digest, or the leader's text
	return true
}

// isTrusted reports whether browsers accept a host. With HSTS nobody can click past a warning.
func (k *Keeper) isTrusted(host string) bool {
	now := k.cfg.Now()
	s := k.find(host, now)
	return s.valid(now) && !s.test
}

func hostOf(r *http.Request) string {
	host, _, _ := strings.Cut(r.Host, ":")
	return strings.ToLower(strings.TrimSuffix(host, "."))
}

// isPlainPath reports whether a path stays on HTTP, because released clients and load balancers follow
// no redirect.
func isPlainPath(path string) bool {
	first, _, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/")
	return first == "api" || first == "health" || first == "metrics" || first == "terraform"
}

// mayRedirect believes anybody who says that the visitor came by HTTPS. A lie only keeps the liar on HTTP,
// and disbelief would send the visitors of a CDN round in a loop.
func mayRedirect(r *http.Request) bool {
	said := strings.ToLower(r.Header.Get("X-Forwarded-Proto") + r.Header.Get("Forwarded"))
	return strings.HasPrefix(r.URL.Path, "/") && (r.Method == http.MethodGet || r.Method == http.MethodHead) &&
		!strings.Contains(said, "https") && !strings.EqualFold(r.Header.Get("Upgrade"), "websocket")
}

// secureURL names the TLS port, unless the ports are forwarded: then a visitor of port 80 gets 443.
func (k *Keeper) secureURL(r *http.Request, host string) string {
	forwarded := k.cfg.HTTPPort != 80 && !strings.Contains(r.Host, ":")
	if k.cfg.TLSPort != 443 && !forwarded {
		host = net.JoinHostPort(host, strconv.Itoa(k.cfg.TLSPort))
	}
	return "https://" + host + r.URL.RequestURI()
}
