package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/acmetest"
)

func TestDoctorWithTLS(t *testing.T) {
	ca := acmetest.Start(t, acmetest.Config{})
	ca.Point("example.test", "127.0.0.1")
	ca.Point("notes.example.test", "127.0.0.1", "2001:db8::7")
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = taken.Close() }()
	port := taken.Addr().(*net.TCPAddr).Port
	w := newWorld(t).local()
	file := filepath.Join(w.dir, "tenement.toml")
	text := fmt.Sprintf(`[settings]
bind = "127.0.0.1"
port = 0
tls_port = %d
domain = "example.test"
tls = { enabled = true, acme_email = "ops@example.com", acme_directory = %q, resolvers = [%q] }
[service.notes]
command = "true"
`, port, ca.Directory, ca.Resolver)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	want := func(findings map[string]string, args ...string) {
		t.Helper()
		out, stderr, _ := w.run(t.Context(), append([]string{"doctor", "--json", "--config", file}, args...)...)
		var list []api.Capability
		if err := json.Unmarshal([]byte(out), &list); err != nil {
			t.Fatal(err, stderr)
		}
		for _, c := range list {
			if part, ok := findings[c.Name]; ok && strings.Contains(fmt.Sprint(c.OK, " ", c.Detail), part) && c.OK == (c.Fix == "") {
				delete(findings, c.Name)
			}
		}
		if len(findings) > 0 {
			t.Errorf("%v: missing %q in\n%s", args, findings, out)
		}
	}
	tlsPort := fmt.Sprint("port ", port)
	want(map[string]string{
		"port 0": "true free", tlsPort: fmt.Sprint("false in use by process ", os.Getpid()),
		"DNS example.test": "true 127.0.0.1: this machine", "DNS *.notes.example.test": "false 2001:db8::7: not of this machine",
	})
	w.server.certs.status.HTTPSPort = port
	w.listen(t, trusting(w.server, new([]string)))
	want(map[string]string{tlsPort: "true in use by the ten", "DNS other.test": "false no A or AAAA"}, "--domain", "other.test")
	want(map[string]string{"configuration": "false "}, "--domain", "no domain", "--port", "0")
}

func TestNameCheck(t *testing.T) {
	ca := acmetest.Start(t, acmetest.Config{})
	ca.Point("example.test", "10.0.0.5")
	c := nameCheck{resolver: resolverAt([]string{ca.Resolver}), own: []netip.Addr{netip.MustParseAddr("10.0.0.5")}}
	if got := c.run(t.Context(), "a", "example.test"); !got.OK {
		t.Errorf("an own address: %+v", got)
	}
	c.public = true
	if got := c.run(t.Context(), "a", "example.test"); got.OK || !strings.Contains(got.Detail, "private") {
		t.Errorf("a private address: %+v", got)
	}
	late, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	if got := c.run(late, "a", "example.test"); got.OK || got.Required || !strings.Contains(got.Detail, "no answer") {
		t.Errorf("no answer in time: %+v", got)
	}
}
