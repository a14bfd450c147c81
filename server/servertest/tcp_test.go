package servertest_test

import (
	"crypto/tls"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/internal/acmetest"
	"github.com/tenement-fleet/tenement/internal/nettest"
	"github.com/tenement-fleet/tenement/server/servertest"
)

// TestListenEndsTLS: the port of a service has the certificates of the HTTPS port, also if the service is internal.
func TestListenEndsTLS(t *testing.T) {
	t.Parallel()
	file, port := filepath.Join(t.TempDir(), "shop.pem"), nettest.ReservePort(t)
	certificate, text := acmetest.SelfSigned(t, time.Now().AddDate(1, 0, 0), "*.app.shop.test")
	noError(t, os.WriteFile(file, []byte(text), 0o600))
	servertest.Start(t, servertest.Config{TOML: fmt.Sprintf(
		"[settings]\ndomain = 'shop.test'\ntls_port = %d\n[settings.tls]\nenabled = true\ncert_files = [%q]\n%s",
		nettest.ReservePort(t), file, app(fmt.Sprint("internal = true\nlisten = ", port), `"alice"`))})
	config := trusting(certificate.Leaf)
	config.ServerName = "alice.app.shop.test"
	conn, err := tls.Dial("tcp", fmt.Sprint("127.0.0.1:", port), config)
	noError(t, err)
	defer conn.Close()
	fmt.Fprint(conn, "GET / HTTP/1.0\r\n\r\n")
	if answer, err := io.ReadAll(conn); err != nil || !strings.HasPrefix(string(answer), "HTTP/1.0 200") {
		t.Errorf("%q, %v", answer, err)
	}
}
