package auth

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

const (
	sessionLife = 7 * 24 * time.Hour
	// localLife is shorter, because the local socket's admin has no token that could be revoked.
	localLife = 12 * time.Hour
)

// grant is what a cookie or a ticket says. It is signed, and holds no secret.
type grant struct {
	Token string `json:"token,omitempty"`
	// Mark tells the token from a later one with the same id and another secret.
	Mark []byte `json:"mark,omitempty"`
	// Node is the server that made a ticket. A grant without Token is of UID at that server's socket.
	Node    string `json:"node,omitempty"`
	UID     int    `json:"uid,omitempty"`
	Ticket  string `json:"ticket,omitempty"` // the ticket's id
	Expires int64  `json:"expires"`          // Unix time
}

// session is the cookie that a principal came with. It is checked again while a stream lasts.
type session struct {
	value, purpose string
	expires        time.Time
}

// SessionEnds returns when the principal's session expires; zero for a principal without one.
func (p Principal) SessionEnds() time.Time {
	if p.session == nil {
		return time.Time{}
	}
	return p.session.expires
}

func markOf(t *api.Token) []byte {
	sum := sha256.Sum256(t.SHA256)
	return sum[:12]
}

func signature(key [32]byte, purpose, payload string) []byte {
	mac := hmac.New(sha256.New, key[:])
	mac.Write([]byte(purpose + "\x00" + payload))
	return mac.Sum(nil)
}

// sign returns a grant as text that only open with the same purpose accepts.
func (a *Authenticator) sign(g grant, purpose string) string {
	plain, _ := json.Marshal(g) //nolint:gosec // texts and numbers always encode, and Token is an id
	payload := base64.RawURLEncoding.EncodeToString(plain)
	return payload + "." + base64.RawURLEncoding.EncodeToString(signature(a.cfg.Keys()[0], purpose, payload))
}

// open returns the grant in a text that some server of the cluster has signed, unless it has expired.
func (a *Authenticator) open(text, purpose string) (g grant, ok bool) {
	payload, signed, _ := strings.Cut(text, ".")
	got, err := base64.RawURLEncoding.Strict().DecodeString(signed)
	if err != nil || !slices.ContainsFunc(a.cfg.Keys(), func(key [32]byte) bool { return hmac.Equal(got, signature(key, purpose, payload)) }) {
		return g, false
	}
	plain, err := base64.RawURLEncoding.DecodeString(payload)
	return g, err == nil && json.Unmarshal(plain, &g) == nil && a.cfg.Now().Unix() < g.Expires
}

// holder returns whom a grant stands for now, and when its token expires.
func (a *Authenticator) holder(g grant) (p Principal, ends time.Time, ok bool) {
	if g.Token == "" {
		return Principal{Role: api.RoleAdmin, Local: true, UID: g.UID}, ends, a.cfg.Member(g.Node)
	}
	t, ok := a.cfg.Token(g.Token)
	if !ok || expired(t, a.cfg.Now()) || !hmac.Equal(g.Mark, markOf(t)) {
		return p, ends, false
	}
	return Principal{Role: t.Role, Tenant: t.Tenant, TokenID: t.ID}, t.ExpiresAt, true
}

// resume returns the principal of a cookie's value.
func (a *Authenticator) resume(value, purpose string) (Principal, bool) {
	g, ok := a.open(value, purpose)
	if !ok {
		return Principal{}, false
	}
	p, ends, ok := a.holder(g)
	if !ok {
		return Principal{}, false
	}
	p.session = &session{value: value, purpose: purpose, expires: time.Unix(g.Expires, 0).UTC()}
	if !ends.IsZero() && ends.Before(p.session.expires) {
		p.session.expires = ends
	}
	return p, true
}

// cookiePurpose binds a cookie to a host. The port is left out, as browsers leave it out.
func cookiePurpose(r *http.Request) string {
	host, _, err := net.SplitHostPort(r.Host)
	if err != nil {
		host = strings.Trim(r.Host, "[]")
	}
	return "cookie for " + strings.ToLower(host)
}

// cookie returns a cookie without value. Each cluster has a name of its own, because tunnels to several
// clusters share the cookies of localhost.
func (a *Authenticator) cookie() *http.Cookie {
	sum := sha256.Sum256([]byte(a.cfg.Cluster()))
	return &http.Cookie{
		Name: api.SessionCookie + base64.RawURLEncoding.EncodeToString(sum[:6]),
		Path: "/", Secure: true, HttpOnly: true, SameSite: http.SameSiteStrictMode,
	}
}

// fromCookie returns the principal of a request's session. A cookie that is stale, or that a foreign page
// has made the browser send, counts as none: nobody typed it, so it is no failed attempt.
func (a *Authenticator) fromCookie(r *http.Request) (Principal, bool) {
	if a.cfg.Keys == nil || r.Header["Cookie"] == nil {
		return Principal{}, false
	}
	c, err := r.Cookie(a.cookie().Name)
	if err != nil || fromOwnPage(r) != nil || a.Refusal(r) != "" {
		return Principal{}, false
	}
	return a.resume(c.Value, cookiePurpose(r))
}

// fromOwnPage refuses a request that a browser makes for a page of another origin. SameSite does not:
// the programs' hosts are on the same site. Reads are checked like writes, because a WebSocket begins
// as a GET.
func fromOwnPage(r *http.Request) error {
	var protection http.CrossOriginProtection
	if protection.Check(&http.Request{Method: http.MethodPost, URL: r.URL, Host: r.Host, Header: r.Header}) != nil {
		return api.Errorf(api.CodeForbidden, "the request comes from a page of another origin: open %s on this host", api.DashboardPath)
	}
	return nil
}

// SignIn checks a token or a ticket, and returns its principal and the cookie of a new session. Wrong
// ones count as failed attempts.
func (a *Authenticator) SignIn(r *http.Request, in api.SignIn) (Principal, *http.Cookie, error) {
	nobody := Principal{Remote: a.cfg.Remote(r)}
	if why := a.Refusal(r); why != "" {
		return nobody, nil, api.Errorf(api.CodeForbidden, "%s", why)
	}
	if err := fromOwnPage(r); err != nil {
		return nobody, nil, err
	}
	now := a.cfg.Now()
	g, err := a.grantFor(r, in, now)
	if api.CodeOf(err) == api.CodeUnauthenticated {
		err = a.failed(nobody.Remote, now, err)
	}
	if err != nil {
		return nobody, nil, err
	}
	g.Ticket, g.Expires = "", now.Add(sessionLife).Unix()
	if g.Token == "" {
		g.Expires = now.Add(localLife).Unix()
	}
	c, purpose := a.cookie(), cookiePurpose(r) //nolint:gosec // cookie sets the attributes
	c.Value = a.sign(g, purpose)
	p, ok := a.resume(c.Value, purpose)
	if !ok {
		return nobody, nil, api.Errorf(api.CodeUnauthenticated, "token was revoked or has expired")
	}
	c.MaxAge = int(time.Unix(g.Expires, 0).Sub(now).Seconds())
	p.Remote = nobody.Remote
	a.used(p.TokenID, now)
	return p, c, nil
}

func (a *Authenticator) grantFor(r *http.Request, in api.SignIn, now time.Time) (grant, error) {
	switch {
	case in.Token != "" && in.Ticket != "":
		return grant{}, &api.FieldError{Field: "token", Got: "a token and a ticket", Want: "one of the two"}
	case cmp.Or(in.Token, in.Ticket) == "":
		return grant{}, &api.FieldError{Field: "token", Got: "nothing", Want: "a token from 'ten token-gen', or a ticket from 'ten open'"}
	case in.Ticket != "":
		return a.redeem(r.Context(), in.Ticket)
	}
	t, err := a.verify([]string{"Bearer " + in.Token}, now)
	if err != nil {
		return grant{}, err
	}
	return grant{Token: t.ID, Mark: markOf(t)}, nil
}

// SignOut returns who was signed in, and the cookie that makes the browser forget the session.
func (a *Authenticator) SignOut(r *http.Request) (Principal, *http.Cookie, error) {
	p, _ := a.fromCookie(r)
	p.Remote = a.cfg.Remote(r)
	c := a.cookie() //nolint:gosec // cookie sets the attributes
	c.MaxAge = -1
	return p, c, fromOwnPage(r)
}
