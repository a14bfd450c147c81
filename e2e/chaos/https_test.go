package chaos

import (
	"cmp"
	"context"
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/acmetest"
)

// firstOrders is a site whose certificates outlast the test.
type firstOrders struct {
	*site
	// served has, for the name of each certificate, the time from which all servers have shown it.
	served map[string]time.Time
}

// TestHTTPSOrders: every kind of host gets one certificate, which all servers show. The authority
// reaches only one server, and that one does not lead.
func TestHTTPSOrders(t *testing.T) {
	s := &firstOrders{startSite(t, 0), map[string]time.Time{}}
	s.admit(s.follower())
	host := s.byHTTP()
	t.Run("browser", func(t *testing.T) { s.browse(t, host) })
	s.byTLS()
	s.wrongRecord()
	s.killOrderer()
	s.byDNS()
	s.issuedOnce()
}

// certified waits until all servers show the certificate of a name for a host.
func (s *firstOrders) certified(host, name string) {
	s.t.Helper()
	s.awaitCertificate(s.nodes, host, naming(name))
	s.served[name] = time.Now()
}

// addRoute gives the instance i0 a tenant's domain.
func (s *firstOrders) addRoute(host string) {
	s.t.Helper()
	name, _, _ := strings.Cut(host, ".")
	s.put("/api/routes/"+name, api.Route{Hosts: []string{host}, Backends: []api.Backend{{Service: "app", Instance: "i0"}}})
}

// byHTTP leaves the authority only port 80, so HTTP-01 proves the hosts. It returns that of i0.
func (s *firstOrders) byHTTP() string {
	s.door.filter("ip saddr " + s.net + "254 tcp dport 443 drop")
	begin := time.Now()
	first, second := s.addInstance("i0"), s.addInstance("i1")
	for _, host := range []string{first, second, "app." + siteDomain, siteDomain} {
		s.certified(host, host)
	}
	s.t.Logf("HTTP-01: four hosts after %s; %s ordered, the authority reached only %s", since(begin), s.seen(acmetest.OrderPath, first)[0].by.name, s.door.name)
	s.awaitPage(first, "i0")
	s.awaitPage(second, "i1")
	s.door.filter()
	return first
}

func since(begin time.Time) time.Duration { return time.Since(begin).Round(100 * time.Millisecond) }

// byTLS closes port 80 to the authority and to the leader's check, so TLS-ALPN-01 proves the host.
func (s *firstOrders) byTLS() {
	s.door.filter("ip saddr != " + s.visitor + " tcp dport 80 drop")
	begin := time.Now()
	host := s.addInstance("i2")
	s.certified(host, host)
	s.t.Logf("TLS-ALPN-01: after %s", since(begin))
	s.awaitPage(host, "i2")
	s.door.filter()
}

// wrongRecord gives a tenant's domain a second address, which leads to another web server.
func (s *firstOrders) wrongRecord() {
	const host = "shop.tenant.test"
	kind, address := s.stranger()
	s.ca.Point(host, s.door.ip, address)
	s.addRoute(host)
	for _, m := range s.nodes {
		s.until("the status names the wrong record", patience, func() error {
			var status api.TLSStatus
			_, err := m.call(s.t.Context(), "GET", "/api/tls/status", nil, &status)
			if err == nil && !slices.ContainsFunc(status.Queue, func(o api.TLSOrder) bool {
				return slices.Contains(o.Names, host) && strings.Contains(o.Problem, kind+" record "+address+" leads to another web server")
			}) {
				err = fmt.Errorf("%s has the queue %+v", m.name, status.Queue)
			}
			return err
		})
	}
	if orders := s.seen(acmetest.OrderPath, host); len(orders) > 0 {
		s.t.Errorf("%s was ordered %d times with a wrong %s record", host, len(orders), kind)
	}
	begin := time.Now()
	s.ca.Point(host, s.door.ip)
	s.certified(host, host)
	s.t.Logf("a tenant's domain: %s after its wrong %s record was removed", since(begin), kind)
	s.awaitPage(host, "i0")
}

// stranger starts another web server on the bridge, by IPv6 if the kernel has it.
func (s *firstOrders) stranger() (record, address string) {
	prefix := "fd99:" + s.number() + "::"
	record, address = "AAAA", prefix+"fe"
	err := sh("ip addr add " + address + "/64 nodad dev " + s.bridge())
	for i, m := range s.nodes {
		if err == nil {
			err = sh(fmt.Sprintf("ip -n %s addr add %s%d/64 nodad dev eth0", m.name, prefix, i+1))
		}
	}
	if err != nil {
		record, address = "A", s.visitor
	}
	ln, err := net.Listen("tcp", net.JoinHostPort(address, "80"))
	if err != nil {
		s.t.Fatal(err)
	}
	server := &httptest.Server{Listener: ln, Config: &http.Server{Handler: http.NotFoundHandler(), ReadHeaderTimeout: patience}}
	server.Start()
	s.t.Cleanup(server.Close)
	return record, address
}

// killOrderer kills the leader when it tells the authority that the answer to a challenge is ready.
func (s *firstOrders) killOrderer() {
	const host = "blog.tenant.test"
	s.ca.Point(host, s.door.ip)
	caught, release := s.catch(acmetest.ChallengePath, func() { s.addRoute(host) })
	rest := s.others(caught.by)
	if caught.by == s.door { // after an election that the test has not caused
		s.admit(rest[0], host)
	}
	begin := time.Now()
	caught.by.kill()
	release()
	s.awaitCertificate(rest, host, naming(host))
	issues := s.seen(acmetest.FinalizePath, host)
	s.t.Logf("%s killed in mid-order: %s finished, and both others show the certificate after %s", caught.by.name, issues[len(issues)-1].by.name, since(begin))
	caught.by.start()
	s.certified(host, host)
	s.awaitPage(host, "i0")
}

// byDNS names a DNS provider, and closes both ports to the authority. A new instance then needs no order.
func (s *firstOrders) byDNS() {
	s.door.filter("ip saddr " + s.net + "254 tcp dport { 80, 443 } drop")
	settings := s.ca.Settings()
	settings.DNSProvider, settings.Secrets.DNS = "httpreq", s.ca.HTTPReq()
	begin := time.Now()
	s.put("/api/tls/acme", settings)
	for _, parent := range []string{siteDomain, "app." + siteDomain} {
		s.certified("any."+parent, "*."+parent)
	}
	s.t.Logf("DNS-01: two wildcards after %s", since(begin))
	host := s.addInstance("i3")
	s.awaitPage(host, "i3")
	if orders := s.seen(acmetest.OrderPath, host); len(orders) > 0 {
		s.t.Errorf("%s was ordered, though a wildcard covers it", host)
	}
}

// issuedOnce allows a second issue only to a new leader, for a certificate that no server had shown.
func (s *firstOrders) issuedOnce() {
	total := 0
	for name, served := range s.served {
		issues := slices.DeleteFunc(s.seen(acmetest.FinalizePath, name), func(one step) bool {
			return len(one.names) > 1 && name == siteDomain // it is part of its wildcard's certificate too
		})
		total += len(issues)
		for i, again := range issues[1:] {
			if again.signIn == issues[i].signIn || again.at.After(served) {
				s.t.Errorf("%s was issued again to %s at %s", name, again.by.name, again.at.Format(time.StampMilli))
			}
		}
	}
	if all := int(s.ca.Issued.Load()); all != total {
		s.t.Errorf("the authority has issued %d certificates, %d of them for the expected names", all, total)
	}
	s.t.Logf("%d certificates, %d issues, %d orders", len(s.served), total, s.ca.Orders.Load())
}

// browse has Chromium load a page by HTTP, with the authority's root and without.
func (s *site) browse(t *testing.T, host string) {
	for _, program := range []string{"chromium", "certutil"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("skipped: %s is not installed (Debian: chromium, libnss3-tools)", program)
		}
	}
	home := filepath.Join(s.dir, "trusting")
	database, root := filepath.Join(home, ".pki", "nssdb"), filepath.Join(home, "root.pem")
	if err := cmp.Or(
		os.MkdirAll(database, 0o700),
		os.WriteFile(root, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.ca.Root().Raw}), 0o600),
		sh("certutil -d sql:"+database+" -N --empty-password"),
		sh("certutil -d sql:"+database+" -A -n authority -t C,, -i "+root),
	); err != nil {
		t.Fatal(err)
	}
	const page = "X-Forwarded-Proto: https" // the program repeats the fields of its request
	if out := s.chromium(t, home, host); !strings.Contains(out, page) {
		t.Errorf("Chromium does not show the page over HTTPS:\n%s", out)
	}
	if out := s.chromium(t, filepath.Join(s.dir, "control"), host); strings.Contains(out, page) || !strings.Contains(out, "ERR_CERT_AUTHORITY_INVALID") {
		t.Errorf("Chromium without the root does not refuse the certificate:\n%s", out)
	}
}

// chromium returns the document and the messages. It runs in a machine's network namespace, because it gives
// up a request whenever an interface changes, and other tests change those beside the bridges.
func (s *site) chromium(t *testing.T, home, host string) string {
	ctx, cancel := context.WithTimeout(t.Context(), 3*patience)
	defer cancel()
	others := s.others(s.door)
	cmd := exec.CommandContext(ctx, "nsenter", "--net=/run/netns/"+others[0].name, "chromium", //nolint:gosec // the arguments are ours
		"--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update",
		"--disable-sync", "--no-proxy-server", "--disable-dev-shm-usage", "--user-data-dir="+filepath.Join(home, "profile"),
		"--no-sandbox",                     // these tests run only as root
		"--disable-features=HttpsUpgrades", // else it would try HTTPS without the redirect
		"--host-resolver-rules=MAP "+host+" "+others[1].ip+", MAP * ~NOTFOUND", "--dump-dom", "http://"+host+"/headers")
	cmd.Env = []string{"HOME=" + home, "PATH=" + os.Getenv("PATH")}
	cmd.SysProcAttr, cmd.WaitDelay = &syscall.SysProcAttr{Setpgid: true}, 5*time.Second
	out, err := cmd.CombinedOutput()
	if cmd.Process != nil {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // its helpers may outlive it
	}
	return fmt.Sprintf("%s\nexit: %v", out, err)
}
