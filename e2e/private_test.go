package e2e

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/nettest"
)

// newTenOn is newTen for a server on the machine 10.77.0.n. The test must be [nettest.Isolated].
func newTenOn(t *testing.T, n int, toml string) *ten {
	t.Helper()
	machine := nettest.NewMachine(t, n)
	s := newTen(t, toml)
	s.machine, s.host, s.flags = machine, machine.Address, []string{"--bind", machine.Address}
	return s
}

// leftOnMachine returns the veths of private networks and the forwarding that the server's machine has.
func (s *ten) leftOnMachine() error {
	return s.machine.Do(func() error {
		links, err := net.Interfaces()
		for _, l := range links {
			if strings.HasPrefix(l.Name, "ten-") {
				return fmt.Errorf("the interface %s is left", l.Name)
			}
		}
		return err
	})
}

func TestPrivateNetwork(t *testing.T) {
	t.Parallel()
	if !nettest.Isolated(t) {
		return
	}
	s := newTenOn(t, 2, fmt.Sprintf(`
[service.web]
command = %[1]q
network = "private"
port = 80
health = "/"
[service.elsewhere]
command = "/bin/sh"
args = ["-c", "PORT=4711 exec $0", %[1]q]
mounts = [%[1]q]
network = "private"
[instances]
web = ["a", "b"]
elsewhere = ["a"]
`, appBinary))
	s.start()
	s.want("a.elsewhere.localhost", "/env", "PORT=4711")
	s.want("b.web.localhost", "/env", "PORT=80\n")
	s.want("a.web.localhost", "/file?name=/etc/resolv.conf", "search internal")
	before := s.waitState("web:a", api.StateRunning).Observed
	sameProgram := func(when string) {
		t.Helper()
		s.want("a.web.localhost", "/env", "TENEMENT_INSTANCE=a")
		if now := s.instances()["web:a"].Observed; now.PID != before.PID || *now.Endpoint != *before.Endpoint {
			t.Fatalf("%s: %+v, want %+v", when, now, before)
		}
		if out := s.run("exec", "web:a", "--", "cat", "/proc/net/tcp"); !strings.Contains(out, "0100007F:0050") {
			t.Fatalf("%s: a command does not see the program's listener:\n%s", when, out)
		}
	}
	sameProgram("at first")
	s.kill()
	s.start()
	sameProgram("after kill -9")

	s.run("stop", "web:b")
	if out := s.run("exec", "web:b", "--", "cat", "/proc/net/dev"); !strings.Contains(out, "eth0") || strings.Contains(out, "ten-") {
		t.Fatalf("a command without a program has these interfaces:\n%s", out)
	}
	s.run("upgrade")
	sameProgram("after an upgrade")
	s.client.CloseIdleConnections()
	s.endSuccessor()
	until(t, patience, s.leftOnMachine)
}
