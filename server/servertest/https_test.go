package servertest_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/acmetest"
	"github.com/tenement-fleet/tenement/internal/nettest"
	"github.com/tenement-fleet/tenement/server/servertest"
)

// secured is a cluster for shop.test with TLS. Its authority reaches the last server only, which does not lead.
type secured struct {
	t         *testing.T
	nodes     []*servertest.Node
	ports     []int
	authority *acmetest.Authority
	ahead     atomic.Int64 // how far the servers' clocks are ahead
}

// startSecured lets the authority's HTTP port lead to the cluster only if viaHTTP.
func startSecured(t *testing.T, size int, viaHTTP bool, cfg acmetest.Config, keys string) *secured {
	s := &secured{t: t}
	for i := range size {
		s.ports = append(s.ports, nettest.ReservePort(t))
		s.nodes = append(s.nodes, servertest.Start(t, servertest.Config{
			TOML: fmt.Sprintf("[settings]\ndomain = 'shop.test'\ntls_port = %d\n[settings.tls]\nenabled = true\n%s\n%s", s.ports[i], keys, app("", `"alice"`)),
			Name: fmt.Sprint("n", i), Join: s.nodes, Logger: testLogger(t),
			Now: func() time.Time { return time.Now().Add(time.Duration(s.ahead.Load())) },
		}))
	}
	cfg.HTTPPort, cfg.TLSPort = nettest.ReservePort(t), s.ports[size-1]
	if viaHTTP {
		self, err := s.nodes[size-1].Client.Node(t.Context())
		noError(t, err)
		address, err := net.ResolveTCPAddr("tcp", self.HTTPAddress)
		noError(t, err)
		cfg.HTTPPort, cfg.TLSPort = address.Port, cfg.HTTPPort
	}
	s.authority = acmetest.Start(t, cfg)
	s.authority.Point("test", "127.0.0.1")
	return s
}

// order skips the check of addresses, which looks at ports 80 and 443.
func (s *secured) order(change func(*api.ACME)) {
	s.t.Helper()
	a := s.authority.Settings()
	if a.SkipCheck = true; change != nil {
		change(a)
	}
	_, err := s.nodes[len(s.nodes)-1].Client.PutACME(s.t.Context(), a, nil)
	noError(s.t, err)
}

func (s *secured) get(node int, host string, config *tls.Config) (*http.Response, error) {
	transport := &http.Transport{
		TLSClientConfig: config, DisableKeepAlives: true, ForceAttemptHTTP2: true,
		DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, fmt.Sprint("127.0.0.1:", s.ports[node]))
		},
	}
	res, err := (&http.Client{Transport: transport}).Get("https://" + host + "/")
	if err == nil {
		_, err = io.Copy(io.Discard, res.Body)
		res.Body.Close()
	}
	return res, err
}

func trusting(root *x509.Certificate) *tls.Config {
	c := &tls.Config{RootCAs: x509.NewCertPool()}
	c.RootCAs.AddCert(root)
	return c
}

// await returns the certificate with which every server answers for a host, once it is another than old.
func (s *secured) await(host string, old *x509.Certificate) (leaf *x509.Certificate) {
	s.t.Helper()
	for node := range s.nodes {
		pollStore(s.t, "a certificate for "+host, func() bool {
			res, err := s.get(node, host, trusting(s.authority.Root()))
			if err != nil || res.TLS.PeerCertificates[0].Equal(old) {
				return false
			}
			if leaf != nil && !leaf.Equal(res.TLS.PeerCertificates[0]) {
				s.t.Errorf("the servers have different certificates for %s", host)
			}
			leaf = res.TLS.PeerCertificates[0]
			return true
		})
	}
	return leaf
}

var shopHosts = []string{"shop.test", "app.shop.test", "alice.app.shop.test"}

func (s *secured) awaitAll() {
	s.t.Helper()
	for _, host := range shopHosts {
		s.await(host, nil)
	}
}

func (s *secured) status() *api.TLSStatus {
	s.t.Helper()
	status, err := s.nodes[len(s.nodes)-1].Client.TLSStatus(s.t.Context())
	noError(s.t, err)
	return status
}

// awaitText waits until the status has a text, and returns all of it.
func (s *secured) awaitText(text string) (all string) {
	s.t.Helper()
	pollStore(s.t, text, func() bool {
		all = fmt.Sprintf("%+v", s.status())
		return strings.Contains(all, text)
	})
	return all
}

func (s *secured) route(host string) {
	s.t.Helper()
	_, err := s.nodes[0].Client.PutRoute(s.t.Context(), &api.Route{Name: "own", Hosts: []string{host}, Backends: []api.Backend{{Service: "app"}}}, nil)
	noError(s.t, err)
}

func TestCertificatesForEveryHost(t *testing.T) {
	t.Parallel()
	s := startSecured(t, 3, true, acmetest.Config{}, "hsts = 3600")
	if !hasProblem(t, s.nodes[0], "ten certs set --email") {
		t.Error("health does not say that nothing orders certificates")
	}
	s.order(nil)
	s.awaitAll()
	s.route("www.customer.test")
	s.await("www.customer.test", nil)
	if _, err := s.get(0, "invented.app.shop.test", trusting(s.authority.Root())); err == nil {
		t.Error("an invented host has a certificate")
	}
	if n, status := s.authority.Orders.Load(), s.status(); n != 4 || status.Missing != 0 || len(status.Certificates) != 5 || len(status.Warnings) != 0 {
		t.Errorf("%d orders for 4 hosts; %+v", n, status)
	}
	pollStore(t, "health", func() bool { return !hasProblem(t, s.nodes[0], "certificate") })
	if tel, err := s.nodes[2].Client.Telemetry(t.Context()); err != nil || tel.Metrics["tenement_certificate_first_end_timestamp_seconds"] < float64(time.Now().Unix()) {
		t.Errorf("got %v, %v", tel, err)
	}

	client := trusting(s.authority.Root())
	client.ClientSessionCache = tls.NewLRUClientSessionCache(1)
	for node := range s.nodes {
		res, err := s.get(node, "alice.app.shop.test", client)
		noError(t, err)
		if hsts := res.Header.Get("Strict-Transport-Security"); res.StatusCode != 200 || res.ProtoMajor != 2 || res.TLS.DidResume != (node > 0) || hsts != "max-age=3600" {
			t.Errorf("server %d: got %s by %s, resumed %t, HSTS %q", node, res.Status, res.Proto, res.TLS.DidResume, hsts)
		}
	}
	_, err := s.nodes[1].Client.PutRoute(t.Context(), &api.Route{
		Name: "own", Hosts: []string{"www.customer.test"}, Backends: []api.Backend{{Service: "app"}},
		Guard: &api.Guard{Users: []api.GuardUser{{Name: "me", Password: "sesame-open"}}, OpenDefaultHosts: true},
	}, nil)
	noError(t, err)
	checkRedirects(t, s.nodes[1], s.ports[1])

	before := s.await("shop.test", nil)
	var snapshot bytes.Buffer
	size, err := s.nodes[0].Client.SaveSnapshot(t.Context(), &snapshot)
	noError(t, err)
	rotate(t, s.nodes[0])
	noError(t, s.nodes[0].Client.RestoreSnapshot(t.Context(), &snapshot, size, false))
	catchUp(t, s.nodes...)
	if !before.Equal(s.await("shop.test", nil)) || s.authority.Orders.Load() != 4 {
		t.Error("the rotation of the secret, or a snapshot from before it, has cost a certificate")
	}
	if found := filesWith(t, s.nodes[0].DataDir, "ops@example.com"); len(found) > 0 {
		t.Errorf("%v are not sealed", found)
	}
}

func checkRedirects(t *testing.T, n *servertest.Node, tlsPort int) {
	const alice = "alice.app.shop.test"
	for _, c := range []struct{ method, url, header, want string }{
		{"GET", alice + "/a%2Fb?c=d", "", "https://" + alice + "/a%2Fb?c=d"},
		{"HEAD", "ALICE.app.shop.test.:8080/apis", "", fmt.Sprintf("https://%s:%d/apis", alice, tlsPort)},
		{"GET", alice + "//other.test/", "", "https://" + alice + "//other.test/"},
		{"GET", "www.customer.test/api/x", "", "https://www.customer.test/api/x"}, // before it asks for the password
		{"POST", alice + "/", "", ""},
		{"GET", alice + "/", "X-Forwarded-Proto", ""},
		{"GET", alice + "/.well-known/acme-challenge/of-the-program", "", ""},
		{"GET", "shop.test/api/instances", "", ""},
		{"GET", "shop.test/health", "", ""},
		{"GET", "shop.test/metrics", "", ""},
		{"GET", "shop.test/terraform/x", "", ""},
		{"GET", "127.0.0.1/", "", ""},
		{"GET", "unknown.test/", "", ""},
	} {
		req, err := http.NewRequestWithContext(t.Context(), c.method, "http://"+c.url, nil)
		noError(t, err)
		if c.header != "" {
			req.Header.Set(c.header, "https")
		}
		res, err := n.HTTP.Transport.RoundTrip(req)
		noError(t, err)
		res.Body.Close()
		if got := res.Header.Get("Location"); got != c.want || strings.HasPrefix(c.url, alice) && got == "" && res.StatusCode != 200 {
			t.Errorf("%s %s: got %s to %q, want %q", c.method, c.url, res.Status, got, c.want)
		}
	}
}

// Without port 80, the second attempt takes TLS-ALPN-01.
func TestCertificatesByTLSPort(t *testing.T) {
	t.Parallel()
	s := startSecured(t, 2, false, acmetest.Config{}, "")
	s.order(nil)
	pollStore(t, "three failures", func() bool {
		queue := s.status().Queue
		return len(queue) == 3 && !slices.ContainsFunc(queue, func(o api.TLSOrder) bool { return !strings.Contains(o.Problem, "open port 80 or 443") || o.At.IsZero() })
	})
	if n := s.authority.Orders.Load(); n != 3 {
		t.Errorf("%d orders for 3 hosts", n)
	}
	pollStore(t, "health", func() bool { return hasProblem(t, s.nodes[0], "certificate shop.test: missing") })
	s.advance(2 * time.Minute)
	s.awaitAll()
}

// advance moves the clocks, and changes the state so that the leader looks at once.
func (s *secured) advance(d time.Duration) {
	s.t.Helper()
	now := s.ahead.Add(int64(d))
	_, err := s.nodes[0].Client.PutRoute(s.t.Context(), &api.Route{Name: "tick", Paths: []string{fmt.Sprint("/", now)}, Backends: []api.Backend{{Service: "app"}}}, nil)
	noError(s.t, err)
}

func TestWildcards(t *testing.T) {
	t.Parallel()
	s := startSecured(t, 1, true, acmetest.Config{}, "")
	s.order(func(a *api.ACME) {
		a.DNSProvider, a.Secrets.DNS = "httpreq", s.authority.HTTPReq()
		a.Secrets.DNS["HTTPREQ_PASSWORD"] = "mistyped-sesame"
	})
	if all := s.awaitText("check its variables"); strings.Contains(all, "mistyped-sesame") {
		t.Errorf("the status has the password: %s", all)
	}
	var leaf *x509.Certificate
	for provider, variables := range map[string]map[string]string{"httpreq": s.authority.HTTPReq(), "dnsupdate": s.authority.DNSUpdate()} {
		s.order(func(a *api.ACME) { a.DNSProvider, a.Secrets.DNS = provider, variables })
		s.order(func(a *api.ACME) { a.DNSProvider = provider }) // keeps the variables
		if leaf != nil {
			_, err := s.nodes[0].Client.RenewCertificate(t.Context(), "App.shop.test")
			noError(t, err)
		}
		if leaf = s.await("shop.test", leaf); !slices.Equal(slices.Sorted(slices.Values(leaf.DNSNames)), []string{"*.shop.test", "shop.test"}) {
			t.Errorf("%s: got %v", provider, leaf.DNSNames)
		}
		s.await("nobody-knew-me.app.shop.test", nil)
	}
	s.route("www.customer.test") // beyond the provider's reach
	s.await("www.customer.test", nil)
	if issued, left := s.authority.Issued.Load(), s.authority.Texts(); issued != 4 || left != 0 {
		t.Errorf("%d certificates, want 4; %d records are left", issued, left)
	}
	if a, err := s.nodes[0].Client.ACME(t.Context()); err != nil || a.Secrets.DNS != nil {
		t.Errorf("got %+v, %v", a, err)
	}
}

func TestRenewals(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	s := startSecured(t, 1, true, acmetest.Config{}, "")
	s.order(nil)
	s.awaitAll()
	leaf, service, instance := s.await("shop.test", nil), s.await("app.shop.test", nil), s.await("alice.app.shop.test", nil)
	for _, c := range s.status().Certificates[1:] {
		if left := c.NotAfter.Sub(c.RenewAt); left < 28*day || left > 40*day {
			t.Errorf("%v is renewed %s before its end", c.Names, left)
		}
	}

	// The authority wants them renewed now. A change of the settings has the leader ask again.
	s.authority.Intercept(func(w http.ResponseWriter, r *http.Request) bool {
		if !strings.Contains(r.URL.Path, "renewalInfo") {
			return false
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"suggestedWindow":{"start":"2020-01-01T00:00:00Z","end":"2020-01-02T00:00:00Z"}}`)
		return true
	})
	s.ahead.Add(int64(2 * time.Hour))
	s.order(func(a *api.ACME) { a.Email = "new@example.com" })
	leaf = s.await("shop.test", leaf)
	s.await("app.shop.test", service) // an order that is still open would end after the clock has moved
	s.await("alice.app.shop.test", instance)
	pollStore(t, "three renewals", func() bool { return s.authority.Issued.Load() == 6 })

	// The authority refuses, for two days.
	s.authority.Intercept(func(w http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path != acmetest.OrderPath {
			return false
		}
		w.Header().Set("Content-Type", "application/problem+json")
		w.Header().Set("Retry-After", "172800")
		w.WriteHeader(http.StatusTooManyRequests)
		fmt.Fprint(w, `{"type":"urn:ietf:params:acme:error:rateLimited","detail":"too many\n\u001b[2J"}`)
		return true
	})
	start, err := s.nodes[0].Client.Cluster(t.Context())
	noError(t, err)
	after := start.Index
	for _, days := range []time.Duration{65, 19} { // 25 days are left, and then 6
		s.advance(days * day)
		after = awaitEnding(t, s.nodes[0], after, "shop.test")
	}
	s.awaitText("too many")
	pollStore(t, "health", func() bool { return hasProblem(t, s.nodes[0], "certificate shop.test: ending") })
	pollStore(t, "the wait that the authority asked for", func() bool {
		return !slices.ContainsFunc(s.status().Certificates[1:], func(c api.TLSCertificate) bool { return time.Until(c.RenewAt) < 85*day })
	})
	if !leaf.Equal(s.await("shop.test", nil)) {
		t.Error("the certificate was replaced")
	}

	s.advance(7 * day)
	pollStore(t, "health after the end", func() bool { return hasProblem(t, s.nodes[0], "certificate shop.test: ended") })
	if tel, err := s.nodes[0].Client.Telemetry(t.Context()); err != nil || tel.Metrics["tenement_certificates_failing"] != 3 {
		t.Errorf("got %v, %v", tel, err)
	}

	// The authority has forgotten the account, and the certificate that the order replaces.
	s.authority.Restart()
	s.authority.Intercept(nil)
	s.advance(3 * day)
	s.awaitAll()
}

// awaitEnding returns the index of the next event about the end of a certificate.
func awaitEnding(t *testing.T, n *servertest.Node, after uint64, name string) uint64 {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	for e, err := range n.Client.Events(ctx, after) {
		noError(t, err)
		if e.Type == api.EventCertificateEnding && e.Key == name && !e.Certificate.NotAfter.IsZero() {
			return e.Index
		}
	}
	t.Fatal("no event")
	return 0
}

func TestAccountBinding(t *testing.T) {
	t.Parallel()
	const key = "c2VzYW1lLW9mLXRoZS1hY2NvdW50LWJpbmRpbmctb2YtdGhlLXRlc3Q"
	s := startSecured(t, 1, true, acmetest.Config{Bindings: map[string]string{"kid": key}}, "")
	s.order(func(a *api.ACME) { a.CA = "" })
	s.awaitText("give that root with --acme-ca")
	s.order(nil)
	s.awaitText("give eab_key_id")
	s.order(func(a *api.ACME) { a.EABKeyID, a.Secrets.EABKey = "kid", key })
	s.awaitAll()

	c := s.nodes[0].Client
	if err := c.DeleteACME(t.Context(), new(uint64(1))); api.CodeOf(err) != api.CodeStaleRevision {
		t.Errorf("delete at an old revision: %v", err)
	}
	noError(t, c.DeleteACME(t.Context(), nil))
	if _, err := c.RenewCertificate(t.Context(), "shop.test"); api.CodeOf(err) != api.CodeNotFound {
		t.Errorf("renew without settings: %v", err)
	}
	s.awaitAll() // they serve until they end
	s.advance(100 * 24 * time.Hour)
	pollStore(t, "the removal of what has ended", func() bool {
		_, err := s.get(0, "shop.test", trusting(s.authority.Root()))
		return err != nil
	})
}
