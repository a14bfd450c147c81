// Package client is the typed client of tenement's HTTP API, for the command line and the Terraform
// provider. It fails over between several endpoints, tries again within the caller's deadline,
// waits by long polls, and reconnects streams where they broke.
//
// An error that the API answers is an *api.Error. If no server answers, the error is an
// *UnreachableError. If the context ends, it is the context's error.
package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// Defaults of [Config].
const (
	DefaultTimeout     = 5 * time.Minute
	DefaultAttempts    = 6
	DefaultBackoff     = 100 * time.Millisecond
	DefaultMaxBackoff  = 5 * time.Second
	DefaultDialTimeout = 5 * time.Second
)

// Config describes the servers to talk to and how patient to be.
type Config struct {
	// Endpoints are "http://host:port", "https://host:port" or "unix:///path/ten.sock". The client
	// begins with the first and stays with the one that answered last.
	Endpoints []string
	// Token is sent as a bearer token, unless empty.
	Token     string
	UserAgent string

	// Timeout bounds a call whose context has no deadline. It does not bound streams.
	Timeout time.Duration
	// Attempts is how often the client tries an idempotent call before it returns the error.
	Attempts int
	// Backoff is the wait after the first failure. It doubles up to MaxBackoff. A Retry-After of
	// the server takes its place. If that is beyond the deadline, the call ends at once.
	Backoff, MaxBackoff time.Duration
	DialTimeout         time.Duration
	// TryTimeout bounds how long one endpoint may take for one answer. Then the client asks the
	// next one. It does not bound streams and blocking queries. Zero leaves it to the call's own
	// bound.
	TryTimeout time.Duration
	// Persistent makes calls go on for as long as their deadline allows, once any server has
	// answered anything. This includes conditional writes. A CodeStaleRevision may then come from
	// an earlier try of the same write: the caller must compare.
	Persistent bool
	// LeaderPatience, if set, is how long the client tries a call again while the cluster has no
	// leader. Then the call ends with a [LeaderlessError]. An election takes a few seconds.
	LeaderPatience time.Duration
	// ClusterID, if set, is the id of the cluster that every endpoint must belong to. The client
	// asks each endpoint for its cluster first, and an endpoint of another cluster for nothing
	// else.
	ClusterID string
	// CA, in PEM, must have signed the certificates of https endpoints. Without it the system's CAs
	// count.
	CA []byte

	// Notify, if set, is called after every failure with the time until the next try. Several
	// goroutines may call it at once.
	Notify func(err error, in time.Duration)
}

func (c *Config) setDefaults() {
	c.Timeout = cmp.Or(max(c.Timeout, 0), DefaultTimeout)
	c.Backoff = cmp.Or(max(c.Backoff, 0), DefaultBackoff)
	c.MaxBackoff = cmp.Or(max(c.MaxBackoff, 0), DefaultMaxBackoff)
	c.DialTimeout = cmp.Or(max(c.DialTimeout, 0), DefaultDialTimeout)
	c.Attempts = cmp.Or(max(c.Attempts, 0), DefaultAttempts)
	c.UserAgent = cmp.Or(c.UserAgent, "tenement-client")
	if c.Notify == nil {
		c.Notify = func(error, time.Duration) {}
	}
}

// Client talks to one cluster. Several goroutines may call its methods.
type Client struct {
	cfg       Config
	endpoints []*endpoint
	current   atomic.Int64 // the endpoint that answered last
	index     atomic.Uint64
	answered  atomic.Bool // some endpoint has answered something
	stale     atomic.Pointer[time.Time]
	lost      atomic.Pointer[time.Time] // since when there is no leader, if a call has ended for that reason
	following following
	sleep     func(context.Context, time.Duration) error
}

type endpoint struct {
	name string   // as it was configured, for messages
	base *url.URL // what request paths are joined to
	http *http.Client
	ours atomic.Bool // it belongs to Config.ClusterID
}

// New returns a client. It connects at the first call, not here.
func New(cfg Config) (*Client, error) {
	cfg.setDefaults()
	if len(cfg.Endpoints) == 0 {
		return nil, errors.New("make client: no endpoints given")
	}
	if strings.ContainsFunc(cfg.Token, func(r rune) bool { return r <= ' ' || r >= 0x7f }) {
		return nil, errors.New("make client: the token holds blanks or control characters")
	}
	cfg.Endpoints = slices.Clone(cfg.Endpoints)
	c := &Client{cfg: cfg, sleep: sleep}
	for _, name := range cfg.Endpoints {
		e, err := newEndpoint(name, cfg)
		if err != nil {
			return nil, fmt.Errorf("make client: %w", err)
		}
		c.endpoints = append(c.endpoints, e)
	}
	return c, nil
}

func newEndpoint(name string, cfg Config) (*endpoint, error) {
	bad := &api.FieldError{Field: "server", Got: name, Want: `"http://host:port", "https://host:port" or "unix:///path/ten.sock"`}
	u, err := url.Parse(name)
	if err != nil || u.User != nil || u.RawQuery != "" || u.Fragment != "" {
		return nil, bad
	}
	trust, err := trusted(cfg.CA)
	if err != nil {
		return nil, err
	}
	dialer := &net.Dialer{Timeout: cfg.DialTimeout}
	transport := &http.Transport{
		Proxy:               http.ProxyFromEnvironment,
		DialContext:         dialer.DialContext,
		TLSClientConfig:     trust,
		TLSHandshakeTimeout: cfg.DialTimeout,
		ForceAttemptHTTP2:   true,
		MaxIdleConnsPerHost: 64,
		IdleConnTimeout:     90 * time.Second,
	}
	switch {
	case (u.Scheme == "http" || u.Scheme == "https") && u.Hostname() != "":
		u.Path = strings.TrimSuffix(u.Path, "/")
	case u.Scheme == "unix" && u.Host == "" && u.Path != "":
		path := u.Path
		transport.Proxy = nil
		transport.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
			return dialer.DialContext(ctx, "unix", path)
		}
		u = &url.URL{Scheme: "http", Host: "localhost"}
	default:
		return nil, bad
	}
	return &endpoint{name: name, base: u, http: &http.Client{
		Transport: transport,
		// A redirect is no exception: to follow it would send the token elsewhere.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}, nil
}

// trusted returns the TLS settings that trust a CA; nil, for the system's CAs, without one.
func trusted(ca []byte) (*tls.Config, error) {
	if len(ca) == 0 {
		return nil, nil
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(ca) {
		return nil, errors.New("read CA: it holds no certificate in PEM")
	}
	return &tls.Config{RootCAs: pool, MinVersion: tls.VersionTLS12}, nil
}

// Close closes the idle connections. Running calls go on.
func (c *Client) Close() {
	c.following.end(true)
	for _, e := range c.endpoints {
		e.http.CloseIdleConnections()
	}
}

// Endpoint returns the endpoint that answered last, or the first.
func (c *Client) Endpoint() string { return c.endpoints[c.current.Load()].name }

// Index returns the highest Raft index of all answers. A node that has applied it shows everything
// that this client has written or read.
func (c *Client) Index() uint64 { return c.index.Load() }

// Stale reports whether the last answer may be old, because its server has lost the leader. AsOf is
// when that server last heard of a change; zero if it does not say.
func (c *Client) Stale() (asOf time.Time, stale bool) {
	if t := c.stale.Load(); t != nil {
		return *t, true
	}
	return time.Time{}, false
}

func (c *Client) sawAge(h http.Header) {
	if h.Get(api.HeaderStale) != "true" {
		c.stale.Store(nil)
		return
	}
	asOf, _ := time.Parse(time.RFC3339, h.Get(api.HeaderAsOf)) // an older server does not say
	c.stale.Store(&asOf)
}

func (c *Client) sawIndex(n uint64) {
	for {
		old := c.index.Load()
		if n <= old || c.index.CompareAndSwap(old, n) {
			return
		}
	}
}

// UnreachableError says that no server answered: the request did not arrive, or the connection
// broke before the answer.
type UnreachableError struct {
	Endpoint string
	Err      error
	sent     bool // the server may have acted on the request
}

// Error implements error.
func (e *UnreachableError) Error() string { return fmt.Sprintf("reach %s: %v", e.Endpoint, e.Err) }

// Unwrap returns the cause.
func (e *UnreachableError) Unwrap() error { return e.Err }

func sleep(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
