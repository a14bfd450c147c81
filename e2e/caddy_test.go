package e2e

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/internal/nettest"
)

// TestBehindCaddy has the real Caddy serve HTTPS in front, with the file that `ten caddy`
// prints: hosts that ten has get a certificate, others get none, and programs hear that the
// visitor came by HTTPS.
func TestBehindCaddy(t *testing.T) {
	t.Parallel()
	caddy, err := exec.LookPath("caddy")
	if err != nil {
		t.Skip("no caddy in PATH: on Debian 'apt install caddy'")
	}
	s := startTen(t, "[settings]\ntrusted_proxies = [\"127.0.0.1\"]\n"+appConfig(`isolation = "process"`, ""))
	s.run("spawn", "app:one")
	port := nettest.ReservePort(t)
	// The ports are to be free ones, and this machine is to trust no more than before.
	file := strings.Replace(s.run("caddy", "--domain", "localhost", "--port", fmt.Sprint(s.port)), "admin off",
		fmt.Sprintf("admin off\n\tskip_install_trust\n\thttp_port %d\n\thttps_port %d", nettest.ReservePort(t), port), 1)
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "Caddyfile"), []byte(file), 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	cmd := exec.CommandContext(ctx, caddy, "run", "--config", "Caddyfile", "--adapter", "caddyfile")
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "HOME="+dir)
	log := &strings.Builder{}
	cmd.Stderr = log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		stop()
		_ = cmd.Wait()
		if t.Failed() {
			t.Logf("Caddy printed:\n%s", log)
		}
	})
	client := &http.Client{Timeout: patience, Transport: &http.Transport{
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, //nolint:gosec // the certificate authority was made just now
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			for { // until Caddy listens
				var d net.Dialer
				conn, err := d.DialContext(ctx, "tcp", fmt.Sprintf("127.0.0.1:%d", port))
				if err == nil || ctx.Err() != nil {
					return conn, err
				}
				time.Sleep(10 * time.Millisecond)
			}
		},
	}}
	t.Cleanup(client.CloseIdleConnections)
	resp, err := client.Get("https://one.app.localhost/headers")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if body, err := io.ReadAll(resp.Body); err != nil || !strings.Contains(string(body), "X-Forwarded-Proto: https\r\n") {
		t.Errorf("the program heard %q, %v", body, err)
	}
	if _, err := client.Get("https://two.app.localhost/"); err == nil || !strings.Contains(err.Error(), "tls:") {
		t.Errorf("a host that ten does not have: %v, want no certificate", err)
	}
}
