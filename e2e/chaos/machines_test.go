package chaos

import (
	"context"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// TestShutdowns: a machine is shut down in order, and off: its link is down. Its instances
// answer elsewhere as soon as after a power cut. It comes back, and nothing moves again.
func TestShutdowns(t *testing.T) {
	if *shutdowns == 0 {
		t.Skip("skipped: -chaos.shutdowns=0")
	}
	f := startFleet(t, plain, 6)
	l := f.load(6)
	for range *shutdowns {
		m := f.pick()
		m.end(syscall.SIGTERM)
		f.sh("ip link set v" + m.name + " down")
		m.wipeOut()
		rest := f.others(m)
		took := f.until("all instances answer elsewhere", 20*time.Second, func() error { return answerAll(rest, 6) })
		t.Logf("all answer %s after the shutdown of %s", took.Round(time.Millisecond), m.name)
		f.sh("ip link set v" + m.name + " up")
		m.start()
		f.until("all is well", 2*patience, f.well)
		l.check()
	}
	l.end(3)
}

// answerAll asks every instance through every one of the machines.
func answerAll(through []*machine, instances int) error {
	for _, m := range through {
		for n := range instances {
			ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
			_, err := m.ask(ctx, fmt.Sprint("i", n))
			cancel()
			if err != nil {
				return fmt.Errorf("i%d through %s: %w", n, m.name, err)
			}
		}
	}
	return nil
}

// readdress gives a machine on which nothing runs another address.
func (f *fleet) readdress(m *machine, ip string) {
	f.t.Helper()
	old := m.ip
	m.ip = ip
	f.sh("ip -n " + m.name + " addr del " + old + "/24 dev eth0")
	f.sh("ip -n " + m.name + " addr add " + m.ip + "/24 dev eth0")
	for i, flag := range m.flags {
		if flag == "--bind" {
			m.flags[i+1] = m.ip
		}
	}
}

// TestAddresses: machines come back with other addresses: one after the other, as DHCP
// gives them in a rolling reboot, with those of machines that had them before among them; then
// all at once, when only --join tells where one of the others is.
func TestAddresses(t *testing.T) {
	if *addresses == 0 {
		t.Skip("skipped: -chaos.addresses=0")
	}
	f := startFleet(t, plain, 6)
	last := 10
	next := func() string {
		last++
		return fmt.Sprintf("%s%d", f.net, last)
	}
	for range *addresses {
		l := f.load(6)
		l.end(3)
		free := next()
		for _, m := range f.nodes {
			m.die()
			old := m.ip
			f.readdress(m, free)
			free = old
			m.start()
			f.until("all is well", 2*patience, f.well)
			l.check()
		}
		f.all((*machine).die)
		for _, m := range f.nodes {
			f.readdress(m, next())
		}
		for _, m := range f.nodes[1:] {
			for i, flag := range m.flags[1:] {
				if m.flags[i] == "--join" && strings.HasPrefix(flag, f.net) {
					m.flags[i+1] = f.nodes[0].ip
				}
			}
		}
		f.all((*machine).start)
		took := f.until("a write", patience, func() error { return f.pick().put("moved", last) })
		t.Logf("a write is accepted %s after all serve at new addresses", took.Round(time.Millisecond))
		f.awaitWell()
		l.check()
	}
}

// TestSmallMTU: large packets to one machine vanish, as in a VPN that carries less than its
// ends think. It answers probes, but hears nothing of what is decided.
func TestSmallMTU(t *testing.T) {
	f := startFleet(t, plain, 0)
	small := f.others(f.leader())[0]
	small.filter("iif eth0 meta length > 1300 drop")
	by := f.leader()
	large := api.Service{Name: "large", Command: appBinary, Isolation: api.IsolationProcess, Env: map[string]string{"X": strings.Repeat("x", 2000)}}
	by.must("PUT", "/api/services/large", large, nil)
	for n := range 6 {
		by.must("PUT", fmt.Sprintf("/api/instances/large:i%d", n), api.Instance{Desired: api.DesiredRunning}, nil)
	}
	took := f.until("all instances run", patience, func() error {
		list, err := by.instances()
		for _, in := range list {
			if in.State() != api.StateRunning {
				return fmt.Errorf("%s is %s on %s", in.Ref(), in.State(), in.Node)
			}
		}
		return err
	})
	t.Logf("all run after %s", took.Round(time.Millisecond))
	c, err := by.cluster()
	for _, m := range c.Members {
		if err != nil || (m.Name == small.name) != strings.Contains(m.Behind, "MTU") {
			t.Errorf("%s is behind: %q, %v", m.Name, m.Behind, err)
		}
	}
	f.heal()
	f.until("all is well", 2*patience, f.well)
	f.until("it follows again", patience, func() error {
		c, err := by.cluster()
		for _, m := range c.Members {
			if m.Behind != "" {
				return fmt.Errorf("%s: %s", m.Name, m.Behind)
			}
		}
		return err
	})
}
