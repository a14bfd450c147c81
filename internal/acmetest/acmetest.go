// Package acmetest runs a certificate authority for tests: Pebble, the test server of Let's Encrypt,
// with a name server of its own.
package acmetest

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/letsencrypt/pebble/v2/ca"
	"github.com/letsencrypt/pebble/v2/db"
	"github.com/letsencrypt/pebble/v2/va"
	"github.com/letsencrypt/pebble/v2/wfe"

	"github.com/tenement-fleet/tenement/api"
)

// Leak names the goroutine that each authority leaves behind, since Pebble can't be stopped.
const Leak = "github.com/letsencrypt/pebble/v2/va.VAImpl.processTasks"

// Config configures [Start].
type Config struct {
	// Address is where the authority and its name server listen; the default is 127.0.0.1.
	Address string
	// HTTPPort and TLSPort are where it looks for the answers to its challenges; the defaults are 80 and 443.
	HTTPPort, TLSPort int
	// Lifetime is that of its certificates; the default is 90 days.
	Lifetime time.Duration
	// Bindings makes it require an external account binding: id → key in base64url.
	Bindings map[string]string
}

// Authority is a running certificate authority.
type Authority struct {
	*Zone
	// Directory is its URL, and CA the certificate by which to trust that, in PEM.
	Directory, CA string
	// Orders counts the requests for new orders, and Issued those that finish one.
	Orders, Issued atomic.Int64

	t         testing.TB
	cfg       Config
	pebble    atomic.Pointer[pebble]
	intercept atomic.Pointer[func(http.ResponseWriter, *http.Request) bool]
}

type pebble struct {
	http.Handler
	root *x509.Certificate
}

// quickly turns off the pauses and the refusals with which Pebble tries clients at random.
var quickly = sync.OnceFunc(func() {
	for name, value := range map[string]string{"PEBBLE_VA_NOSLEEP": "1", "PEBBLE_WFE_NONCEREJECT": "0", "PEBBLE_AUTHZREUSE": "0"} {
		_ = os.Setenv(name, value) // the name is valid
	}
})

// Start runs an authority until the test ends.
func Start(t testing.TB, cfg Config) *Authority {
	t.Helper()
	quickly()
	cfg.Address = cmp.Or(cfg.Address, "127.0.0.1")
	a := &Authority{t: t, cfg: cfg, Zone: startZone(t, cfg.Address)}
	a.Restart()
	c, text := SelfSigned(t, time.Now().Add(24*time.Hour), cfg.Address)
	s := unstarted(t, cfg.Address, http.HandlerFunc(a.serve))
	s.TLS = &tls.Config{Certificates: []tls.Certificate{c}, MinVersion: tls.VersionTLS12}
	s.StartTLS()
	a.Directory, a.CA = s.URL+wfe.DirectoryPath, text[:strings.Index(text, "-----BEGIN PRIVATE")]
	return a
}

func unstarted(t testing.TB, address string, h http.Handler) *httptest.Server {
	ln, err := net.Listen("tcp", net.JoinHostPort(address, "0"))
	if err != nil {
		t.Fatal(err)
	}
	s := &httptest.Server{Listener: ln, Config: &http.Server{Handler: h, ReadHeaderTimeout: time.Minute, ErrorLog: log.New(io.Discard, "", 0)}}
	t.Cleanup(func() { s.CloseClientConnections(); s.Close() })
	return s
}

// Restart makes the authority forget all accounts and certificates, and gives it a new root.
func (a *Authority) Restart() {
	quiet, store := log.New(io.Discard, "", 0), db.NewMemoryStore()
	lifetime := cmp.Or(a.cfg.Lifetime, 90*24*time.Hour)
	issuer := ca.New(quiet, store, "", "ecdsa", 0, 1, map[string]ca.Profile{"default": {ValidityPeriod: uint64(lifetime.Seconds())}})
	validator := va.New(quiet, cmp.Or(a.cfg.HTTPPort, 80), cmp.Or(a.cfg.TLSPort, 443), true, a.Resolver, store)
	for id, key := range a.cfg.Bindings {
		if err := store.AddExternalAccountKeyByID(id, key); err != nil {
			a.t.Fatal(err)
		}
	}
	front := wfe.New(quiet, store, validator, issuer, []string{"pebble.test"}, true, len(a.cfg.Bindings) > 0, 1, 1)
	a.pebble.Store(&pebble{front.Handler(), issuer.GetRootCert(0).Cert})
}

func (a *Authority) serve(w http.ResponseWriter, r *http.Request) {
	if f := a.intercept.Load(); f != nil && *f != nil && (*f)(w, r) {
		return
	}
	switch {
	case r.URL.Path == OrderPath:
		a.Orders.Add(1)
	case strings.HasPrefix(r.URL.Path, FinalizePath):
		a.Issued.Add(1)
	}
	a.pebble.Load().ServeHTTP(w, r)
}

// The beginnings of the paths of an order's steps, for [Authority.Intercept].
const (
	OrderPath     = "/order-plz"
	ChallengePath = "/chalZ/"
	FinalizePath  = "/finalize-order/"
)

// Intercept lets f see each request first. The authority does not get one for which f returns true.
func (a *Authority) Intercept(f func(http.ResponseWriter, *http.Request) bool) { a.intercept.Store(&f) }

// Root returns what a browser needs to trust the authority's certificates.
func (a *Authority) Root() *x509.Certificate { return a.pebble.Load().root }

// Settings returns what a cluster needs to order here.
func (a *Authority) Settings() *api.ACME {
	return &api.ACME{Email: "ops@example.com", Directory: a.Directory, CA: a.CA, Resolvers: []string{a.Resolver}}
}

// SelfSigned returns a certificate for names and addresses. The text has it in PEM, and then its key.
func SelfSigned(t testing.TB, notAfter time.Time, names ...string) (tls.Certificate, string) {
	t.Helper()
	template := &x509.Certificate{Subject: pkix.Name{CommonName: "self"}, NotBefore: time.Now().Add(-time.Hour), NotAfter: notAfter}
	for _, name := range names {
		if ip := net.ParseIP(name); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, name)
		}
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	keyDER, keyErr := x509.MarshalPKCS8PrivateKey(key)
	text := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER})...)
	c, pairErr := tls.X509KeyPair(text, text)
	if err := cmp.Or(err, keyErr, pairErr); err != nil {
		t.Fatal(err)
	}
	return c, string(text)
}
