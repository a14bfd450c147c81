package chaos

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/acmetest"
)

const siteDomain = "example.test"

// site is a fleet on ports 80 and 443, with a certificate authority and a name server on its bridge.
type site struct {
	*fleet
	ca    *acmetest.Authority
	roots *x509.CertPool
	// visitor is the address of the test's clients. Packet filters tell it from the authority's.
	visitor string
	// door is the only server that the authority reaches.
	door *machine

	trap  atomic.Pointer[trap]
	hurry atomic.Bool // the authority advises to renew at once

	mu      sync.Mutex
	signIns int
	steps   []step
}

// step is a request for an order or for its certificate, as the authority saw it.
type step struct {
	path  string
	names []string
	by    *machine
	at    time.Time
	// signIn changes with the leader, and with the settings.
	signIn int
}

// startSite returns three servers without instances. Their certificates last for lifetime.
func startSite(t *testing.T, lifetime time.Duration) *site {
	t.Helper()
	f := newFleet(t, plain)
	s := &site{fleet: f, roots: x509.NewCertPool(), visitor: f.net + "253"}
	f.sh("ip addr add " + s.visitor + "/24 dev " + s.bridge())
	s.ca = acmetest.Start(t, acmetest.Config{Address: f.net + "254", Lifetime: lifetime})
	s.ca.Intercept(s.watch)
	s.roots.AddCert(s.ca.Root())
	caFile := filepath.Join(f.dir, "acme-ca.pem")
	if err := os.WriteFile(caFile, []byte(s.ca.CA), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, m := range f.nodes {
		m.flags = append(m.flags, "--port", "80", "--tls", "--email", "ops@example.com", "--domain", siteDomain,
			"--acme-directory", s.ca.Directory, "--acme-ca", caFile)
		m.env = []string{"TENEMENT_TLS_RESOLVERS=" + s.ca.Resolver}
		m.client.Transport = &http.Transport{
			DialContext:       func(ctx context.Context, _, _ string) (net.Conn, error) { return s.dial(ctx, m, "80") },
			DisableKeepAlives: true,
		}
	}
	f.bring(0)
	return s
}

func (s *site) number() string { return strings.Split(s.net, ".")[2] }
func (s *site) bridge() string { return "br" + s.number() }

func (s *site) dial(ctx context.Context, m *machine, port string) (net.Conn, error) {
	d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(s.visitor)}}
	return d.DialContext(ctx, "tcp", net.JoinHostPort(m.ip, port))
}

// admit makes a server the door, and points the domain and the hosts at it.
func (s *site) admit(door *machine, hosts ...string) {
	s.t.Helper()
	s.door = door
	door.filter()
	for _, host := range append(hosts, siteDomain) {
		s.ca.Point(host, door.ip)
	}
	for _, m := range s.others(door) {
		m.filter("ip saddr " + s.net + "254 tcp dport { 80, 443 } drop")
	}
}

// follower returns a server that does not lead.
func (s *site) follower() *machine { return s.others(s.leader())[0] }

// put repeats a write until it is acknowledged: a busy machine may cause an election at any time.
func (s *site) put(path string, object any) {
	s.t.Helper()
	s.until("PUT "+path, patience, func() error {
		_, err := s.door.call(s.t.Context(), "PUT", path, object, nil)
		return err
	})
}

// addInstance returns the host of a new instance.
func (s *site) addInstance(id string) string {
	s.t.Helper()
	s.put("/api/instances/app:"+id, api.Instance{Desired: api.DesiredRunning})
	return id + ".app." + siteDomain
}

// watch sees every request to the authority first.
func (s *site) watch(w http.ResponseWriter, r *http.Request) (answered bool) {
	if s.hurry.Load() && strings.Contains(r.URL.Path, "renewalInfo") {
		w.Header().Set("Content-Type", "application/json")
		_, _ = io.WriteString(w, `{"suggestedWindow": {"start": "2020-01-01T00:00:00Z", "end": "2020-01-02T00:00:00Z"}}`)
		return true
	}
	now := step{path: r.URL.Path, names: namesIn(r), at: time.Now()}
	for _, m := range s.nodes {
		if strings.HasPrefix(r.RemoteAddr, m.ip+":") {
			now.by = m
		}
	}
	s.mu.Lock()
	if now.path == "/sign-me-up" {
		s.signIns++
	}
	if now.signIn = s.signIns; now.names != nil {
		s.steps = append(s.steps, now)
	}
	s.mu.Unlock()
	if t := s.trap.Load(); t != nil && strings.HasPrefix(now.path, t.path) && s.trap.CompareAndSwap(t, nil) {
		t.caught <- now
		<-t.released
	}
	return false
}

// namesIn returns the names of an order or of a request for a certificate; nil for any other request.
func namesIn(r *http.Request) (names []string) {
	body, _ := io.ReadAll(r.Body) // the authority refuses what is cut short
	r.Body = io.NopCloser(bytes.NewReader(body))
	var signed struct{ Payload string }
	var content struct {
		Identifiers []struct{ Value string }
		CSR         string
	}
	decode := func(text string) []byte {
		b, _ := base64.RawURLEncoding.DecodeString(text)
		return b
	}
	if json.Unmarshal(body, &signed) != nil || json.Unmarshal(decode(signed.Payload), &content) != nil {
		return nil
	}
	if request, err := x509.ParseCertificateRequest(decode(content.CSR)); err == nil {
		return request.DNSNames
	}
	for _, id := range content.Identifiers {
		names = append(names, id.Value)
	}
	return names
}

// seen returns the steps below a path that were about a name.
func (s *site) seen(path, name string) []step {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(s.steps), func(one step) bool {
		return !strings.HasPrefix(one.path, path) || !slices.Contains(one.names, name)
	})
}

// trap holds one request to the authority, so that a fault comes at a known point of an order.
type trap struct {
	path     string
	caught   chan step
	released <-chan struct{}
}

// catch holds the first request below a path that comes once cause has begun, until release is called.
func (s *site) catch(path string, cause func()) (_ step, release func()) {
	s.t.Helper()
	ctx, release := context.WithCancel(s.t.Context())
	t := &trap{path: path, caught: make(chan step, 1), released: ctx.Done()}
	s.trap.Store(t)
	cause()
	var caught step
	select {
	case caught = <-t.caught:
	case <-time.After(2 * patience):
		s.t.Fatalf("no request for %s has come to the authority", path)
	}
	return caught, release
}

func (s *site) tlsConfig(host string) *tls.Config {
	return &tls.Config{ServerName: host, RootCAs: s.roots, MinVersion: tls.VersionTLS12}
}

// certificate returns what a server shows for a host, if the authority's root verifies it.
func (s *site) certificate(m *machine, host string) (*x509.Certificate, error) {
	ctx, cancel := context.WithTimeout(s.t.Context(), 10*time.Second)
	defer cancel()
	raw, err := s.dial(ctx, m, "443")
	if err != nil {
		return nil, err
	}
	c := tls.Client(raw, s.tlsConfig(host))
	defer c.Close() //nolint:errcheck // nothing was written
	if err := c.HandshakeContext(ctx); err != nil {
		return nil, fmt.Errorf("%s at %s: %w", host, m.name, err)
	}
	return c.ConnectionState().PeerCertificates[0], nil
}

// visit asks a server for a host by HTTP, follows the redirect, and returns the certificate under which the
// instance has answered. Both connections are new, and no session is resumed.
func (s *site) visit(ctx context.Context, m *machine, host, id string) (*x509.Certificate, error) {
	client := http.Client{Timeout: patience, Transport: &http.Transport{
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			return s.dial(ctx, m, strings.TrimPrefix(address, host+":"))
		},
		TLSClientConfig: s.tlsConfig(host), DisableKeepAlives: true,
	}}
	req, err := http.NewRequestWithContext(ctx, "GET", "http://"+host+"/", nil)
	if err != nil {
		return nil, err
	}
	resp, err := client.Do(req)
	if err != nil {
		return nil, fmt.Errorf("at %s: %w", m.name, err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	switch {
	case err != nil:
		return nil, fmt.Errorf("%s at %s: %w", host, m.name, err)
	case resp.TLS == nil:
		return nil, fmt.Errorf("%s at %s: %w: %s", host, m.name, errNoRedirect, resp.Status)
	case resp.StatusCode != http.StatusOK || !strings.HasPrefix(string(body), id+" "):
		return nil, fmt.Errorf("%s at %s: %w", host, m.name, &statusError{resp.StatusCode, string(body)})
	}
	return resp.TLS.PeerCertificates[0], nil
}

var errNoRedirect = errors.New("port 80 does not redirect")

// awaitCertificate waits until the servers show a verified certificate for a host that satisfies good.
// The limit outlasts the minute that follows a failed order.
func (s *site) awaitCertificate(servers []*machine, host string, good func(*x509.Certificate) bool) {
	s.t.Helper()
	for _, m := range servers {
		s.until("a certificate for "+host, 2*patience, func() error {
			c, err := s.certificate(m, host)
			if err == nil && !good(c) {
				err = fmt.Errorf("%s shows one for %v until %s", m.name, c.DNSNames, c.NotAfter.Format(time.TimeOnly))
			}
			return err
		})
	}
}

func naming(name string) func(*x509.Certificate) bool {
	return func(c *x509.Certificate) bool { return slices.Contains(c.DNSNames, name) }
}

// awaitPage waits until an instance answers for a host over HTTPS through all servers.
func (s *site) awaitPage(host, id string) {
	s.t.Helper()
	for _, m := range s.nodes {
		s.until("a page of "+host, patience, func() error {
			_, err := s.visit(s.t.Context(), m, host, id)
			return err
		})
	}
}
