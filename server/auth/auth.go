// Package auth decides who is asking and what they may do: bearer tokens, sessions, the local
// admin socket, the limit on failed attempts, and the one policy function [Allow].
//
// The package knows only the SHA-256 of a token. It looks a token up by its public id and
// compares the hash in constant time. The time of a token's last use is kept in memory only.
package auth

import (
	"context"
	"crypto/subtle"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// Principal is who sent a request. The zero Principal is anonymous.
type Principal struct {
	Role    api.Role // "" when anonymous
	Tenant  string   // the instance id that a tenant may read
	TokenID string   // "" for the local socket
	// Local is set for the admin socket's peers, who need no token; UID is the peer's.
	Local bool
	UID   int
	// Remote is the address the request came from.
	Remote string

	session *session // nil unless it came with a cookie
}

type principalKey struct{}

// WithPrincipal returns a context that says on whose behalf something is done.
func WithPrincipal(ctx context.Context, p Principal) context.Context {
	return context.WithValue(ctx, principalKey{}, p)
}

// PrincipalOf returns the principal of a context, if it has one.
func PrincipalOf(ctx context.Context) (Principal, bool) {
	p, ok := ctx.Value(principalKey{}).(Principal)
	return p, ok
}

// Actor names the principal in the audit log.
func (p Principal) Actor() string {
	switch {
	case p.Local:
		return fmt.Sprintf("local uid %d", p.UID)
	case p.Role == api.RoleTenant:
		return "tenant " + p.Tenant
	case p.Role != "":
		return string(p.Role)
	default:
		return "anonymous"
	}
}

// Config is what an [Authenticator] needs.
type Config struct {
	// Token looks a stored token up by its id.
	Token func(id string) (*api.Token, bool)
	Now   func() time.Time
	// Remote returns the address that a request came from. It must not trust a header that the
	// client controls.
	Remote func(*http.Request) string

	// Keys returns the keys of cookies and tickets. The first signs. Without Keys there are no sessions;
	// with it the following functions are required.
	Keys func() [][32]byte
	// Cluster returns the cluster's id.
	Cluster func() string
	// Member reports whether a node belongs to the cluster.
	Member func(node string) bool
	// SpendAt calls [Authenticator.Spend] on another node.
	SpendAt func(ctx context.Context, node, ticket string) (bool, error)
	Node    string // this node's id
	// TrustedProxies may say that a request came over HTTPS.
	TrustedProxies []netip.Prefix
}

// Authenticator tells who sent a request.
type Authenticator struct {
	cfg     Config
	limiter *limiter
	tickets tickets

	mu       sync.Mutex
	lastUsed map[string]time.Time // by token id; only tokens that exist get in
}

// New returns an Authenticator.
func New(cfg Config) (*Authenticator, error) {
	if cfg.Token == nil || cfg.Now == nil || cfg.Remote == nil {
		return nil, errors.New("new authenticator: Token, Now and Remote are required")
	}
	if cfg.Keys != nil && (cfg.Cluster == nil || cfg.Member == nil || cfg.SpendAt == nil) {
		return nil, errors.New("new authenticator: Keys needs Cluster, Member and SpendAt")
	}
	return &Authenticator{cfg: cfg, limiter: newLimiter(), lastUsed: map[string]time.Time{}}, nil
}

// Authenticate returns the request's principal, which is anonymous without credentials. Wrong
// credentials are CodeUnauthenticated, and after ten of them from an address within a minute
// CodeTooManyRequests. The limit does not affect valid credentials: clients share addresses, and
// nobody guesses 256 random bits. The local socket's peers are admins whatever they send.
func (a *Authenticator) Authenticate(r *http.Request) (Principal, error) {
	p := Principal{Remote: a.cfg.Remote(r)}
	if peer, ok := peerOf(r.Context()); ok && peer.trusted {
		p.Role, p.Local, p.UID, p.Remote = api.RoleAdmin, true, peer.uid, "local"
		return p, nil
	}
	header := r.Header.Values("Authorization")
	now := a.cfg.Now()
	// A token goes before a cookie. A password does not: browsers repeat those of guards unasked.
	if scheme, _, _ := strings.Cut(r.Header.Get("Authorization"), " "); !strings.EqualFold(scheme, "Bearer") {
		if signedIn, ok := a.fromCookie(r); ok {
			signedIn.Remote = p.Remote
			a.used(signedIn.TokenID, now)
			return signedIn, nil
		}
	}
	if len(header) == 0 {
		return p, nil
	}
	t, err := a.verify(header, now)
	if err != nil {
		return p, a.failed(p.Remote, now, err)
	}
	p.Role, p.Tenant, p.TokenID = t.Role, t.Tenant, t.ID
	a.used(t.ID, now)
	return p, nil
}

// failed counts a failed attempt. It returns err, or the error of an address that has had too many.
func (a *Authenticator) failed(remote string, now time.Time, err error) error {
	wait := a.limiter.fail(remote, now)
	if wait <= 0 {
		return err
	}
	locked := api.Errorf(api.CodeTooManyRequests, "too many failed attempts from this address: try again in %s", api.Duration(wait))
	locked.RetryAfter = api.Duration(wait)
	return locked
}

func (a *Authenticator) used(token string, now time.Time) {
	if token == "" {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.lastUsed[token] = now
}

func (a *Authenticator) verify(header []string, now time.Time) (*api.Token, error) {
	if len(header) > 1 {
		return nil, api.Errorf(api.CodeUnauthenticated, "more than one Authorization header")
	}
	scheme, secret, _ := strings.Cut(header[0], " ")
	if !strings.EqualFold(scheme, "Bearer") {
		return nil, api.Errorf(api.CodeUnauthenticated, `want "Authorization: Bearer TOKEN"`)
	}
	id, hash, err := api.ParseSecret(strings.TrimSpace(secret))
	if err != nil {
		return nil, err
	}
	t, known := a.cfg.Token(id)
	stored := make([]byte, len(hash)) // an unknown id costs what a wrong secret costs
	if known && len(t.SHA256) == len(hash) {
		stored = t.SHA256
	}
	if subtle.ConstantTimeCompare(stored, hash[:]) != 1 || !known {
		return nil, api.Errorf(api.CodeUnauthenticated, "token is not valid")
	}
	if expired(t, now) {
		return nil, api.Errorf(api.CodeUnauthenticated, "token expired")
	}
	return t, nil
}

// Valid reports whether the principal's token still exists with the same rights, and neither it nor the
// session has expired. It is for requests that are answered long after they were authenticated.
func (a *Authenticator) Valid(p Principal) bool {
	if p.session != nil {
		if _, ok := a.resume(p.session.value, p.session.purpose); !ok {
			return false
		}
	}
	if p.TokenID == "" {
		return true
	}
	t, ok := a.cfg.Token(p.TokenID)
	return ok && !expired(t, a.cfg.Now()) && t.Role == p.Role && t.Tenant == p.Tenant
}

func expired(t *api.Token, now time.Time) bool {
	return !t.ExpiresAt.IsZero() && !now.Before(t.ExpiresAt)
}

// LastUsed tells when this node last saw the token; zero for never since it started.
func (a *Authenticator) LastUsed(id string) time.Time {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.lastUsed[id]
}

// Forget drops what is kept about a deleted token.
func (a *Authenticator) Forget(id string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.lastUsed, id)
}
