package e2e

import (
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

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

// leftOnMachine returns an error while the server's machine has a veth of a private network, or forwards.
func (s *ten) leftOnMachine() error {
	return s.machine.Do(func() error {
		links, err := net.Interfaces()
		for _, l := range links {
			if strings.HasPrefix(l.Name, "ten-") {
				return fmt.Errorf("the interface %s is left", l.Name)
			}
		}
		if b, _ := os.ReadFile("/proc/sys/net/ipv4/conf/eth0/forwarding"); string(b) != "0\n" {
			return fmt.Errorf("forwarding is %q", b)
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

// A program reaches another server, but not its peer port.
func TestPrivateNetworkInCluster(t *testing.T) {
	t.Parallel()
	need(t, "bash")
	if !nettest.Isolated(t) {
		return
	}
	const cluster = "[cluster]\npeer_port = 7001\ngossip_port = 7002\n"
	a := newTenOn(t, 2, cluster+fmt.Sprintf("node_name = \"a\"\n[service.web]\ncommand = %q\nnetwork = \"private\"\n[instances]\nweb = [\"a\"]\n", appBinary))
	a.start()
	a.waitState("web:a", api.StateRunning)
	b := newTenOn(t, 3, cluster+fmt.Sprintf("node_name = \"b\"\njoin = [\"10.77.0.2:7001\"]\nsecret_file = %q\n", a.dataDir+"/.ten/secret"))
	b.start()
	reach := func(port int) bool {
		_, _, code := a.exec("exec", "web:a", "--", "bash", "-c", fmt.Sprintf(": </dev/tcp/%s/%d", b.host, port))
		return code == 0
	}
	until(t, patience, func() error {
		if reach(7001) || reach(7002) || !reach(b.port) {
			return fmt.Errorf("open: peer port %v, gossip port %v, HTTP port %v", reach(7001), reach(7002), reach(b.port))
		}
		return nil
	})
	b.want("a.web.localhost", "/env", "PORT=8080")
}

func TestPrivateWakeIsAsFast(t *testing.T) {
	if !long() {
		t.Skip("skipped: it measures, which TEN_E2E_LONG=1 asks for")
	}
	if !nettest.Isolated(t) {
		return
	}
	const service = "[service.%[1]s]\ncommand = %[2]q\nnetwork = %[1]q\nidle_timeout = \"100ms\"\n"
	s := newTenOn(t, 2, fmt.Sprintf(service, "host", appBinary)+fmt.Sprintf(service, "private", appBinary))
	s.start()
	took := map[string][]time.Duration{}
	for range 31 {
		for _, name := range []string{"host", "private"} {
			began := time.Now()
			s.want("a."+name+".localhost", "/", "")
			took[name] = append(took[name], time.Since(began))
			s.waitState(name+":a", api.StateAsleep)
		}
	}
	host, private := slices.Sorted(slices.Values(took["host"]))[15], slices.Sorted(slices.Values(took["private"]))[15]
	if t.Logf("median wake: host %v, private %v", host, private); private > host*3/2 {
		t.Error("a wake in a private network is slower")
	}
}
