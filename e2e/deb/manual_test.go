package deb_test

import (
	"os"
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/e2e/manual"
)

// TestManual types the part of "Deploy an app" that needs a server. The VM has no network. So the
// reader's domain is a private one, which Caddy certifies itself, and /etc/hosts stands for the DNS.
func TestManual(t *testing.T) {
	inVM(t)
	page := strings.NewReplacer(
		"example.com", "example.test",
		"\nworkdir =", "\nstartup_timeout = 240\nrequest_timeout = 240\nworkdir =", // for the emulated processor
	).Replace(sh(t, "cat deploy.md"))
	home := t.TempDir()
	sh(t, "cp tenement_1.0.1_amd64.deb "+home)
	t.Chdir(home)
	sh(t, manual.Commands(page, "")[0]) // app.py
	sh(t, "echo 127.0.0.1 $(hostname) example.test {,alice.}notes.example.test notes.alice.example >>/etc/hosts")
	t.Setenv("CURL_CA_BUNDLE", "/var/lib/caddy/.local/share/caddy/pki/authorities/local/root.crt")
	t.Cleanup(func() { sh(t, "systemctl stop caddy; apt purge -y tenement && rm -r /var/lib/tenement") })

	lines := manual.Commands(page, "server")
	if !strings.Contains(strings.Join(lines, "\n"), "curl https://") {
		t.Fatalf("the page does not get to HTTPS: %q", lines)
	}
	for _, line := range lines {
		t.Log(line)
		sh(t, line)
	}
	if _, err := os.Stat("/etc/caddy/Caddyfile.before-ten"); err != nil {
		t.Error(err)
	}
}
