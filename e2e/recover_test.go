package e2e

import (
	"strings"
	"testing"
	"time"
)

// TestRecoveredWithoutThem: the servers without which a cluster was recovered come back, most of
// its votes, and nobody has removed anything of theirs. They must not lead it back.
func TestRecoveredWithoutThem(t *testing.T) {
	t.Parallel()
	f := startFleet(t, 3, fleetConfig())
	f.waitVoters(3)
	one, lost := f.nodes[0], f.nodes[1:]
	f.each(f.nodes, (*ten).die)
	one.run("cluster", "recover", "--yes")
	one.start()
	one.run("fleet", "set", "app:after", "--replicas", "1")
	f.each(lost, (*ten).start)
	for _, s := range lost {
		select {
		case <-s.done:
		case <-time.After(patience):
			t.Fatalf("%s goes on as if it were one of the cluster", s.host)
		}
		s.printed("recovered without this server", "to let it join again as a new one")
	}
	if got := one.run("scale", "app:after", "2"); !strings.Contains(got, "2") || len(one.cluster().Members) != 1 {
		t.Errorf("the recovered cluster is not what it was: %s", got)
	}
}
