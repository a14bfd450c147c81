package e2e

import (
	"bytes"
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"
)

// h2specModule pins h2spec and what it imports, because h2spec has no go.mod.
const h2specModule = `module h2spec

go 1.26.0

require (
	github.com/fatih/color v1.19.0
	github.com/inconshreveable/mousetrap v1.1.0
	github.com/mattn/go-colorable v0.1.14
	github.com/mattn/go-isatty v0.0.20
	github.com/spf13/cobra v1.10.2
	github.com/spf13/pflag v1.0.9
	github.com/summerwind/h2spec v2.2.1+incompatible
	golang.org/x/net v0.65.0
	golang.org/x/sys v0.51.0
	golang.org/x/text v0.45.0
)
`

// h2specCases is how many cases that version has.
const h2specCases = 145

// netHTTPFails lists the cases that a bare net/http server fails.
func netHTTPFails(secure bool) []string {
	cases := []string{
		// net/http refuses a SETTINGS frame that names a setting twice.
		"http2/6.5.3 Sends multiple values of SETTINGS_INITIAL_WINDOW_SIZE",
		// net/http answers these with status 400, and h2spec wants a reset.
		"http2/8.1.2.2 Sends a HEADERS frame that contains the connection-specific header field",
		`http2/8.1.2.2 Sends a HEADERS frame that contains the TE header field with any value other than "trailers"`,
	}
	if !secure { // the port speaks HTTP/1.1 too, and answers in it
		cases = append(cases, "http2/3.5 Sends invalid connection preface")
	}
	return cases
}

// TestH2spec checks the HTTP/2 of the public ports, with a program behind them.
func TestH2spec(t *testing.T) {
	if !long() {
		t.Skip("skipped: downloads h2spec and takes a minute; TEN_E2E_LONG=1 runs it")
	}
	t.Parallel()
	h2spec := buildH2spec(t)
	for _, lane := range []string{"true", "false"} {
		t.Run("lane="+lane, func(t *testing.T) {
			// h2spec asks for the host that it dials, so the program is at the root domain.
			s := newTen(t, "[routing]\ndefault = \"app\"\n"+appConfig(`isolation = "process"`, "")).secured()
			s.env = append(cleanEnv(), "TENEMENT_DATA_DIR="+s.dataDir, "TENEMENT_FAST_LANE="+lane)
			s.start()
			s.run("spawn", "app:one")
			s.want("localhost", "/", "one ")
			t.Run("cleartext", func(t *testing.T) { runH2spec(t, h2spec, s.port, false) })
			t.Run("TLS", func(t *testing.T) { runH2spec(t, h2spec, s.tlsPort, true) })
			s.want("localhost", "/", "one ")
		})
	}
	// The same run without ten shows whether a failure is Go's.
	t.Run("bare", func(t *testing.T) {
		t.Run("cleartext", func(t *testing.T) { runH2spec(t, h2spec, bareHTTP2(t, false), false) })
		t.Run("TLS", func(t *testing.T) { runH2spec(t, h2spec, bareHTTP2(t, true), true) })
	})
}

func buildH2spec(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "go.mod"), []byte(h2specModule), 0o600); err != nil {
		t.Fatal(err)
	}
	inModule := func(args ...string) ([]byte, error) {
		cmd := exec.CommandContext(t.Context(), "go", args...)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "CGO_ENABLED=0", "GOWORK=off")
		return cmd.CombinedOutput()
	}
	const pkg = "github.com/summerwind/h2spec/cmd/h2spec"
	if out, err := inModule("list", "-mod=mod", "-deps", pkg); err != nil {
		t.Skipf("skipped: h2spec can't be downloaded: %v\n%s", err, out)
	}
	if out, err := inModule("build", "-o", "h2spec", pkg); err != nil {
		t.Fatalf("build h2spec: %v\n%s", err, out)
	}
	return filepath.Join(dir, "h2spec")
}

// bareHTTP2 starts a net/http server with the protocols and the frame size of ten, and returns its port.
func bareHTTP2(t *testing.T, secure bool) int {
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		_, _ = io.WriteString(w, "a bare answer\n")
	}))
	t.Cleanup(s.Close)
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	s.Config.HTTP2 = &http.HTTP2Config{MaxReadFrameSize: 16384}
	if s.EnableHTTP2 = secure; secure {
		s.StartTLS()
	} else {
		s.Config.Protocols = &http.Protocols{}
		s.Config.Protocols.SetHTTP1(true)
		s.Config.Protocols.SetUnencryptedHTTP2(true)
		s.Start()
	}
	return s.Listener.Addr().(*net.TCPAddr).Port
}

// runH2spec runs all cases against a port. Only those of netHTTPFails may fail.
func runH2spec(t *testing.T, h2spec string, port int, secure bool) {
	report := filepath.Join(t.TempDir(), "report.xml")
	args := []string{"--host", "localhost", "--port", strconv.Itoa(port), "--junit-report", report}
	if secure {
		args = append(args, "--tls", "--insecure")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	out, runErr := exec.CommandContext(ctx, h2spec, args...).CombinedOutput() // it exits with 1 if a case fails
	text, err := os.ReadFile(report)
	if err != nil {
		t.Fatalf("h2spec has not finished: %v\n%s", errors.Join(runErr, err), out)
	}
	var found struct {
		Cases []struct {
			Section string  `xml:"package,attr"`
			Name    string  `xml:"classname,attr"`
			Skipped *string `xml:"skipped"`
			Failure *string `xml:"failure"`
			Error   *string `xml:"error"`
		} `xml:"testsuite>testcase"`
	}
	decoder := xml.NewDecoder(bytes.NewReader(text))
	decoder.Strict = false // h2spec does not escape its messages
	if err := decoder.Decode(&found); err != nil || len(found.Cases) != h2specCases {
		t.Fatalf("h2spec reports %d cases, want %d: %v\n%s", len(found.Cases), h2specCases, err, out)
	}
	for _, c := range found.Cases {
		name, why := c.Section+" "+c.Name, cmp.Or(c.Failure, c.Error)
		switch {
		case c.Skipped != nil:
			t.Logf("h2spec skips %s", name)
		case why == nil:
		case slices.Contains(netHTTPFails(secure), name):
			t.Logf("fails as in net/http: %s", name)
		default:
			t.Errorf("%s:\n%s", name, *why)
		}
	}
}
