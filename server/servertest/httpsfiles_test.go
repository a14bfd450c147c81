package servertest_test

import (
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/acmetest"
	"github.com/tenement-fleet/tenement/internal/durable"
	"github.com/tenement-fleet/tenement/internal/nettest"
	"github.com/tenement-fleet/tenement/server/servertest"
)

func TestCertificateFiles(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "shop.pem")
	write := func(days int) *x509.Certificate {
		c, text := acmetest.SelfSigned(t, time.Now().AddDate(0, 0, days), "*.app.shop.test")
		noError(t, durable.WriteFile(file, []byte("\ufeff"+strings.ReplaceAll(text, "\n", "\r\n")), 0o600))
		return c.Leaf
	}
	first := write(300)
	s := startSecured(t, 1, true, acmetest.Config{}, fmt.Sprintf("cert_files = [%q]", file))
	serves := func(c *x509.Certificate) bool {
		_, err := s.get(0, "alice.app.shop.test", trusting(c))
		return err == nil
	}
	s.awaitText("no certificate file covers shop.test (hosts without one: 2)")
	s.order(nil)
	s.await("shop.test", nil)
	s.await("app.shop.test", nil)
	if n := s.authority.Orders.Load(); !serves(first) || n != 2 || s.status().Missing != 0 {
		t.Errorf("the file does not serve its host; %d orders", n)
	}

	noError(t, os.WriteFile(file, []byte("half"), 0o600))
	pollStore(t, "health", func() bool { return hasProblem(t, s.nodes[0], "want PEM") })
	if !serves(first) {
		t.Error("a broken file has replaced the certificate")
	}
	status, err := s.nodes[0].Client.Cluster(t.Context())
	noError(t, err)
	second := write(20)
	pollStore(t, "the new certificate", func() bool { return serves(second) })
	awaitEnding(t, s.nodes[0], status.Index, "*.app.shop.test")
}

// A server's own settings hold until somebody sets others by the API.
func TestDeclaredAuthority(t *testing.T) {
	t.Parallel()
	authority, dir := acmetest.Start(t, acmetest.Config{}), servertest.TempDir(t)
	noError(t, os.WriteFile(filepath.Join(dir, "ca.pem"), []byte(authority.CA), 0o600))
	noError(t, os.WriteFile(filepath.Join(dir, "dns.env"), []byte(fmt.Sprintf("HTTPREQ_ENDPOINT=%s\nHTTPREQ_USERNAME=ten\nHTTPREQ_PASSWORD=%s\n",
		authority.HTTPReq()["HTTPREQ_ENDPOINT"], acmetest.Password)), 0o600))
	s := &secured{t: t, authority: authority, ports: []int{nettest.ReservePort(t)}}
	cfg := servertest.Config{DataDir: dir, TOML: fmt.Sprintf(`[settings]
domain = "shop.test"
tls_port = %d
[settings.tls]
enabled = true
acme_email = "file@example.com"
acme_directory = %q
acme_ca_file = "ca.pem"
resolvers = [%q]
dns_provider = "httpreq"
dns_env_file = "dns.env"
`, s.ports[0], authority.Directory, authority.Resolver)}
	s.nodes = []*servertest.Node{servertest.Start(t, cfg)}
	leaf := s.await("shop.test", nil)

	s.order(func(a *api.ACME) { a.DNSProvider = "httpreq" })
	s.nodes[0].Stop()
	s.nodes[0] = servertest.Start(t, cfg)
	s.awaitText("hold until 'ten certs off'")
	if a, err := s.nodes[0].Client.ACME(t.Context()); err != nil || a.Email != "ops@example.com" || !leaf.Equal(s.await("shop.test", nil)) {
		t.Errorf("after a restart: %+v, %v", a, err)
	}
}

// Only the leader's domain gets certificates.
func TestServerWithAnotherDomain(t *testing.T) {
	t.Parallel()
	s := startSecured(t, 1, true, acmetest.Config{}, "")
	s.order(nil)
	other := servertest.Start(t, servertest.Config{Name: "other", TOML: "[settings]\ndomain = 'other.test'\n", Join: s.nodes})
	pollStore(t, "health", func() bool { return hasProblem(t, other, "the leader orders certificates for shop.test") })
}
