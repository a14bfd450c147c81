package servertest_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/server/servertest"
)

// TestWrongClock: every server names the one whose clock is wrong, as a problem of the cluster.
func TestWrongClock(t *testing.T) {
	first := servertest.Start(t, servertest.Config{Name: "n1"})
	second := servertest.Start(t, servertest.Config{Name: "n2", Join: []*servertest.Node{first}})
	late := servertest.Start(t, servertest.Config{
		Name: "n3", Join: []*servertest.Node{first}, Now: func() time.Time { return time.Now().Add(-time.Minute) },
	})
	for _, n := range []*servertest.Node{first, second, late} {
		var status *api.ClusterStatus
		pollStore(t, "an answer of each server", func() bool {
			var err error
			status, err = n.Client.Cluster(t.Context())
			noError(t, err)
			return len(status.Members) == 3 && !slices.ContainsFunc(status.Members, func(m api.Member) bool { return m.Index == 0 })
		})
		for _, m := range status.Members {
			if wrong := strings.Contains(m.ClockFault, "behind those of most"); wrong != (m.Name == "n3") {
				t.Errorf("of the clock of %s is said %q", m.Name, m.ClockFault)
			}
		}
		said := 0
		for _, p := range status.Problems(time.Now()) {
			if p.About == "node n3" && strings.Contains(p.Reason, "clock") && p.Unwell() {
				said++
			}
		}
		if said != 1 {
			t.Errorf("told as a problem %d times", said)
		}
	}
}
