package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// moveTo gives a server that is stopped another address.
func (s *ten) moveTo(host string, flags ...string) {
	s.flags = append([]string{"--bind", host, "--node-name", s.flags[3]}, flags...)
	s.host = host
	s.client.CloseIdleConnections()
}

// waitWell waits until all servers are up at their addresses, have a vote and know the leader.
func (f *fleet) waitWell() {
	f.t.Helper()
	until(f.t, patience, func() error {
		for _, s := range f.nodes {
			c := s.cluster()
			if len(c.Members) != len(f.nodes) || c.Leader == "" {
				return fmt.Errorf("%s knows %d members, and the leader %q", s.host, len(c.Members), c.Leader)
			}
			for i, m := range c.Members {
				at := f.nodes[strings.Index("123456789", strings.TrimPrefix(m.Name, "n"))].host
				if !m.Reachable() || m.Role != api.MemberVoter && m.Role != api.MemberLeader || m.PeerAddress != at+":7947" {
					return fmt.Errorf("%s says of %s, which is at %s: %+v", s.host, m.Name, at, c.Members[i])
				}
			}
		}
		return nil
	})
}

// TestNewAddresses: all servers come back with new addresses, the second time with each
// other's, and find one another by what they are told; everything is as it was.
func TestNewAddresses(t *testing.T) {
	t.Parallel()
	f := startFleet(t, 3, fleetConfig())
	f.nodes[0].put("/api/instances/app:a", api.Instance{Desired: api.DesiredRunning})
	f.waitWell()
	cluster, net := f.nodes[0].cluster().ID, strings.TrimSuffix(f.nodes[0].host, "1")
	for _, places := range [][]string{{"4", "5", "6"}, {"5", "6", "4"}} {
		f.each(f.nodes, (*ten).die)
		for i, s := range f.nodes {
			s.moveTo(net+places[i], "--join", net+"4", "--join", net+"5", "--join", net+"6")
		}
		f.each(f.nodes, (*ten).start)
		f.waitWell()
		if got := f.nodes[0].cluster().ID; got != cluster {
			t.Errorf("they are cluster %s now, were %s", got, cluster)
		}
		for _, s := range f.nodes {
			until(t, elsewhere, func() error { _, err := s.answers("app:a"); return err })
		}
	}
	// One comes back later, and is only told where one is that does not lead.
	f.each(f.nodes, (*ten).die)
	late, rest := f.nodes[2], f.nodes[:2]
	for i, s := range rest {
		s.moveTo(fmt.Sprint(net, 7+i), "--join", net+"7", "--join", net+"8")
	}
	f.each(rest, (*ten).start)
	follower := rest[0]
	until(t, patience, func() error {
		c := rest[0].cluster()
		if c.Leader == c.Node {
			follower = rest[1]
		}
		if c.Leader == "" {
			return errors.New("no leader")
		}
		return nil
	})
	late.moveTo(net+"9", "--join", follower.host)
	late.start()
	f.waitWell()
}

// TestRemoveItself: a leader that is asked to remove itself says that it has.
func TestRemoveItself(t *testing.T) {
	t.Parallel()
	f := startFleet(t, 3, fleetConfig())
	f.waitWell()
	leader, rest := f.leader()
	other := rest[0]
	leader.run("node", "remove", leader.flags[3], "--yes")
	until(t, patience, func() error {
		if c := other.cluster(); len(c.Members) != 2 {
			return fmt.Errorf("there are %d members", len(c.Members))
		}
		return nil
	})
}

// TestRollingAddresses: one server after the other is given a new address, the next as soon as
// the one before is up. None loses its vote, so that there always is a leader.
func TestRollingAddresses(t *testing.T) {
	t.Parallel()
	f := startFleet(t, 3, fleetConfig())
	f.waitWell()
	net := strings.TrimSuffix(f.nodes[0].host, "1")
	for i, s := range f.nodes {
		s.die()
		other := f.nodes[(i+1)%3]
		until(t, elsewhere, func() error {
			_, err := other.send(t.Context(), "PUT", fmt.Sprintf("/api/instances/app:i%d", i), api.Instance{Desired: api.DesiredRunning}, nil)
			return err
		})
		s.moveTo(fmt.Sprintf("%s%d", net, 4+i))
		s.start()
		until(t, patience, func() error {
			for _, m := range other.cluster().Members {
				if m.Name == s.flags[3] && (!m.Reachable() || m.PeerAddress != s.host+":7947" || m.Index == 0) {
					return fmt.Errorf("%s says of %s: %+v", other.host, s.host, m)
				}
			}
			return nil
		})
		for _, m := range other.cluster().Members {
			if m.Role != api.MemberVoter && m.Role != api.MemberLeader {
				t.Errorf("%s is %s after %s has moved", m.Name, m.Role, s.flags[3])
			}
		}
	}
	f.waitWell()
}

// copyTo copies the data directory of a server that is stopped.
func (s *ten) copyTo(other *ten) {
	s.t.Helper()
	if out, err := exec.Command("cp", "-a", s.dataDir, other.dataDir).CombinedOutput(); err != nil {
		s.t.Fatalf("%v: %s", err, out)
	}
}

// TestMachineImage: ten ran once on the image of two machines. The second does not become
// another cluster with the identity of the first, and says what to remove; so does the copy of
// a server that is one of several.
func TestMachineImage(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 3, "")
	one, two, three := f.nodes[0], f.nodes[1], f.nodes[2]
	one.start()
	one.die()
	one.copyTo(two)
	one.start()
	token := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(token, []byte(one.run("join-token")), 0o600); err != nil {
		t.Fatal(err)
	}
	refused := func(s *ten) {
		t.Helper()
		var out bytes.Buffer
		cmd := s.command()
		cmd.Stdout, cmd.Stderr = &out, &out
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		late := time.AfterFunc(patience, func() { _ = cmd.Process.Kill() }) // it serves
		err := cmd.Wait()
		late.Stop()
		if err == nil || !strings.Contains(out.String(), "remove raft, node.json and secret in "+filepath.Join(s.dataDir, ".ten")) {
			t.Errorf("%s serves, or does not say what to do: %v\n%s", s.host, err, out.String())
		}
	}
	two.flags = append(two.flags, "--token-file", token)
	refused(two)
	for _, name := range []string{"raft", "node.json", "secret"} {
		if err := os.RemoveAll(filepath.Join(two.dataDir, ".ten", name)); err != nil {
			t.Fatal(err)
		}
	}
	two.start()
	if a, b := one.cluster(), two.cluster(); a.ID != b.ID || a.Node == b.Node || len(b.Members) != 2 {
		t.Errorf("it has not joined: %+v %+v", a, b)
	}

	two.kill()
	two.copyTo(three)
	two.start()
	refused(three)
}
