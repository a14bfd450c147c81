package deb_test

import (
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/e2e/manual"
	"github.com/tenement-fleet/tenement/internal/acmetest"
)

// TestManual types the part of "Deploy an app" that needs a server, and then puts Caddy in front. The VM
// has no network. So the test runs the authority, and /etc/hosts stands for the visitor's DNS.
func TestManual(t *testing.T) {
	inVM(t)
	home := t.TempDir()
	ca := acmetest.Start(t, acmetest.Config{})
	ca.Point("example.test", "127.0.0.1")
	ca.Point("alice.example", "127.0.0.1")
	roots := filepath.Join(home, "roots.pem")
	if err := os.WriteFile(roots, append([]byte(ca.CA), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ca.Root().Raw})...), 0o600); err != nil {
		t.Fatal(err)
	}
	page := strings.NewReplacer(
		"example.com", "example.test",
		"\nacme_email =", fmt.Sprintf("\nacme_directory = %q\nacme_ca_file = %q\nresolvers = [%q]\nacme_email =", ca.Directory, roots, ca.Resolver),
		"\nworkdir =", "\nstartup_timeout = 240\nrequest_timeout = 240\nworkdir =", // for the emulated processor
	).Replace(sh(t, "cat deploy.md"))
	sh(t, "cp tenement_1.0.1_amd64.deb "+home)
	t.Chdir(home)
	sh(t, manual.Commands(page, "")[0]) // app.py
	sh(t, "echo 127.0.0.1 $(hostname) example.test {,alice.}notes.example.test notes.alice.example >>/etc/hosts")
	t.Setenv("CURL_CA_BUNDLE", roots)
	t.Cleanup(func() { sh(t, "systemctl stop caddy; apt purge -y tenement && rm -r /var/lib/tenement") })

	lines := manual.Commands(page, "server")
	if all := strings.Join(lines, "\n"); !strings.Contains(all, "curl https://") || !strings.Contains(all, ca.Directory) {
		t.Fatalf("the page does not get to HTTPS by the test's authority: %q", lines)
	}
	for _, line := range lines {
		t.Log(line)
		sh(t, line)
	}

	t.Log("Caddy instead, which certifies the private domain itself")
	t.Setenv("CURL_CA_BUNDLE", "/var/lib/caddy/.local/share/caddy/pki/authorities/local/root.crt")
	sh(t, `sed -i -e 's/^enabled = true/enabled = false/' -e '/^domain/a http_bind = "127.0.0.1"\ntrusted_proxies = ["127.0.0.1"]' `+config)
	sh(t, "systemctl restart tenement && apt install -y caddy && ten caddy --domain example.test --install")
	want(t, "curl https://alice.notes.example.test/", "hello, visit 3")
	if _, err := os.Stat("/etc/caddy/Caddyfile.before-ten"); err != nil {
		t.Error(err)
	}
}
