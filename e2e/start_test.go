package e2e

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/internal/nettest"
)

// TestVariables: TENEMENT_* variables configure server and client alike, and a bad one is
// named.
func TestVariables(t *testing.T) {
	t.Parallel()
	s := newTen(t, appConfig("", ""))
	s.env = []string{
		"PATH=" + os.Getenv("PATH"), "HOME=/nowhere", "TENEMENT_CONFIG=" + s.config, "TENEMENT_DATA_DIR=" + s.dataDir,
		"TENEMENT_DOMAIN=ten.test", "TENEMENT_PORT=" + strconv.Itoa(s.port), "TENEMENT_BIND=127.0.0.1",
	}
	s.args = []string{"serve"}
	s.start()
	s.want("one.app.ten.test", "/", "one")
	if status, _ := s.get("one.app.localhost", "/"); status != 404 {
		t.Errorf("another domain: %d, want 404", status)
	}
	if out := s.logs.String(); !strings.Contains(out, fmt.Sprintf("http://ten.test:%d", s.port)) {
		t.Errorf("it does not say where it serves:\n%s", out)
	}
	for _, env := range [][]string{
		{"TENEMENT_DATA_DIR=" + s.dataDir},
		{"TENEMENT_SERVER=http://" + s.addr(), "TENEMENT_TOKEN=" + s.admin()},
	} {
		cmd := exec.Command(tenBinary, "ps")
		cmd.Env = append([]string{"HOME=/nowhere"}, env...)
		if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "app:one") {
			t.Errorf("ps with %v: %v\n%s", env, err, out)
		}
	}
	cmd := exec.Command(tenBinary, "serve", "--data-dir", s.dataDir+"-2", "--config", s.config)
	cmd.Env = append(cleanEnv(), "TENEMENT_PORT=many")
	if out, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(out), "TENEMENT_PORT") || !strings.Contains(string(out), "many") {
		t.Errorf("a bad variable: %v\n%s", err, out)
	}
}

// TestTwoServers: each data directory has a server of its own on one machine.
func TestTwoServers(t *testing.T) {
	t.Parallel()
	a, b := startTen(t, appConfig("", "")), startTen(t, appConfig("", ""))
	a.run("spawn", "app:one")
	b.run("spawn", "app:two")
	if got := a.instances(); len(got) != 1 || got["app:one"] == nil {
		t.Errorf("the first has %v", got)
	}
	if got := b.instances(); len(got) != 1 || got["app:two"] == nil {
		t.Errorf("the second has %v", got)
	}
	a.interrupt()
	b.want("two.app.localhost", "/", "two")
}

// TestPortInUse: the error says what is wrong and what to do, and leaves nothing behind.
func TestPortInUse(t *testing.T) {
	t.Parallel()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	s := newTen(t, appConfig("", ""))
	s.port = ln.Addr().(*net.TCPAddr).Port
	out, err := s.command().CombinedOutput()
	if err == nil || !strings.Contains(string(out), "in use") || !strings.Contains(string(out), "--port") {
		t.Errorf("a port that somebody else has: %v\n%s", err, out)
	}
	if _, err := os.Stat(filepath.Join(s.dataDir, "ten.sock")); err == nil {
		t.Error("ten.sock was left")
	}
}

// TestHTTPBind: behind a proxy on the same machine visitors reach that alone, other servers this one.
func TestHTTPBind(t *testing.T) {
	t.Parallel()
	s := newTen(t, "[settings]\nhttp_bind = \"127.0.0.1\"\n")
	peers := nettest.ReservePort(t)
	s.host, s.flags = "127.0.0.1", []string{"--peer-port", strconv.Itoa(peers), "--gossip-port", "0"}
	s.start()
	for port, open := range map[int]bool{s.port: false, peers: true} {
		conn, err := net.Dial("tcp", net.JoinHostPort("127.0.0.2", strconv.Itoa(port)))
		if err == nil {
			conn.Close()
		}
		if (err == nil) != open {
			t.Errorf("port %d on another address: %v", port, err)
		}
	}
}

// TestWrongPort: of a program that listens elsewhere than on $PORT the reason says where.
func TestWrongPort(t *testing.T) {
	t.Parallel()
	port := strconv.Itoa(nettest.ReservePort(t))
	s := startTen(t, appConfig("startup_timeout = 3", "PORT = "+strconv.Quote(port)))
	out, text, code := s.exec("spawn", "app:one")
	if want := "($PORT); it listens on :" + port; code != 4 || !strings.Contains(text, want) {
		t.Errorf("spawn: exit %d, %s%s\nwant %q", code, out, text, want)
	}
}
