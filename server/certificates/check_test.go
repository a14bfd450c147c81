package certificates

import (
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/acmetest"
	"github.com/tenement-fleet/tenement/internal/nettest"
)

func TestCheck(t *testing.T) {
	zone, httpPort, tlsPort := acmetest.Start(t, acmetest.Config{}), nettest.ReservePort(t), nettest.ReservePort(t)
	cluster := func(id string) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, probeAnswer(id, path.Base(r.URL.Path))) })
	}
	serve := func(address string, port int, h http.Handler) {
		ln, err := net.Listen("tcp", fmt.Sprint(address, ":", port))
		if err != nil {
			t.Fatal(err)
		}
		s := &httptest.Server{Listener: ln, Config: &http.Server{Handler: h, ErrorLog: log.New(io.Discard, "", 0)}}
		if t.Cleanup(s.Close); port == tlsPort {
			s.StartTLS()
		} else {
			s.Start()
		}
	}
	const ours, other, tlsOnly, cdn, silent = "127.0.0.1", "127.0.0.2", "127.0.0.3", "127.0.0.4", "127.0.0.5"
	serve(ours, httpPort, cluster("ours"))
	serve(other, httpPort, cluster("another"))
	serve(tlsOnly, tlsPort, cluster("ours"))
	serve(cdn, httpPort, http.RedirectHandler("https://shop.test/", http.StatusMovedPermanently))
	serve(cdn, tlsPort, cluster("ours"))
	for _, c := range []struct {
		addresses        string
		someDown, public bool
		want             string
	}{
		{addresses: ours, want: "false <nil>"},
		{addresses: ours + " " + tlsOnly, want: "true <nil>"},
		{addresses: cdn, want: "false <nil>"},
		{addresses: "", want: "no A or AAAA record"},
		{addresses: ours + " " + other, someDown: true, want: "its A record 127.0.0.2 leads to another web server"},
		{addresses: ours + " " + silent, want: "its A record 127.0.0.5 answers on neither port"},
		{addresses: ours + " " + silent, someDown: true, want: "false <nil>"},
		{addresses: silent, someDown: true, want: "answers on neither port"},
		{addresses: ours + " ::1", want: "its AAAA record ::1"}, // an error, or without IPv6 a doubt
		{addresses: silent, public: true, want: "false <nil>"},
	} {
		zone.Point("shop.test", strings.Fields(c.addresses)...)
		k := check{host: "shop.test", clusterID: "ours", someDown: c.someDown, public: c.public, httpPort: uint16(httpPort), tlsPort: uint16(tlsPort)}
		tlsOnly, doubt, err := k.run(t.Context(), resolverAt([]string{zone.Resolver}))
		if got := fmt.Sprint(tlsOnly, err, doubt); !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

// A tenant's DNS must not lead the probes into the cluster's own network. This test only looks addresses up.
func TestPrivateAddressesAreNotProbed(t *testing.T) {
	zone := acmetest.Start(t, acmetest.Config{})
	for address, public := range map[string]bool{"10.1.2.3": true, "fd00::1": true, "169.254.1.1": false, "0.0.0.0": false} {
		zone.Point("shop.test", address)
		c := check{host: "shop.test", public: public}
		if got, err := c.addresses(t.Context(), resolverAt([]string{zone.Resolver})); err == nil || !strings.Contains(err.Error(), address+" is a private address") {
			t.Errorf("%s: got %v, %v", address, got, err)
		}
	}
}

// Every provider that the API offers can be made from its variables.
func TestProviders(t *testing.T) {
	values := map[string]string{
		"OVH_ENDPOINT": "http://127.0.0.1:1/", "HTTPREQ_ENDPOINT": "http://127.0.0.1:1", "ACME_DNS_API_BASE": "http://127.0.0.1:1", "IONOS_API_KEY": "a.b",
	}
	for name, variables := range api.DNSProviders() {
		a := api.ACME{DNSProvider: name, Secrets: api.ACMESecrets{DNS: map[string]string{}}}
		for _, v := range variables {
			if v[0] != '[' {
				a.Secrets.DNS[v] = values[v] + "1"
			}
		}
		if name == "acmedns" {
			a.Secrets.DNS["ACME_DNS_STORAGE_PATH"] = t.TempDir() + "/accounts"
		}
		if p, err := newDNSProvider(a); a.ValidateSecrets() != nil || err != nil || p == nil {
			t.Errorf("%s: %v, %v", name, a.ValidateSecrets(), err)
		}
	}
}

func TestHideSecrets(t *testing.T) {
	a := api.ACME{Secrets: api.ACMESecrets{EABKey: "sesame1", DNS: map[string]string{
		"CF_DNS_API_TOKEN": "sesame2", "HTTPREQ_ENDPOINT": "https://me:sesame3@dns.test/x?key=sesame4", "EXEC_PATH": "/bin/hook",
	}}}
	if got := hideSecrets(a, "/bin/hook\n\x1b sesame1 sesame2 sesame3 key=sesame4"); strings.ContainsAny(got, "\n\x1b") || strings.Contains(got, "sesame") || !strings.Contains(got, "/bin/hook") {
		t.Errorf("got %q", got)
	}
}
