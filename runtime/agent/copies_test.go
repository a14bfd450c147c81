package agent

import (
	"context"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// TestOnlyCopy: what this node had when it was lost, and the instance went on without, is kept
// when that comes back with other data, and used when there are no others.
func TestOnlyCopy(t *testing.T) {
	for _, lost := range []bool{false, true} {
		inBubble(t, func(t *testing.T, n *node) {
			d := &fakeData{}
			if lost {
				d.fetch.set(func(context.Context, string) error { return ErrNoData })
			}
			n.put(plain)
			n.copy(t, ref1)
			n.open(d.config)
			n.arrive(ref1, 2)
			n.expectSoon(ref1, api.StateRunning, gateOpen)
			left, _ := os.ReadFile(n.dataDir(ref1) + outdatedSuffix + "/who")
			if want := map[bool][2]string{false: {"theirs", "ours"}, true: {"ours", ""}}[lost]; n.who(ref1) != want[0] || string(left) != want[1] {
				t.Errorf("lost: %t: it has %q, and %q is kept; want %q", lost, n.who(ref1), left, want)
			}
		})
	}
}

// TestSent: a copy that another node was sent goes when the instance comes back, unless it
// was used again meanwhile, by a ten that was started anew or not.
func TestSent(t *testing.T) {
	for _, back := range []bool{false, true} {
		inBubble(t, func(t *testing.T, n *node) {
			d := &fakeData{}
			n.put(plain)
			n.copy(t, ref1)
			n.open(d.config)
			n.agent.Sent(ref1)
			n.stop()
			n.agent = nil
			if back {
				n.want(ref1, api.DesiredAsleep) // nobody had taken note of the move
			}
			n.open(d.config)
			if n.agent.transfers.sent.has(ref1) == back {
				t.Errorf("back: %t, still marked: %t", back, !back)
			}
			n.arrive(ref1, 3)
			time.Sleep(time.Second)
			if left := n.leftovers(t); n.who(ref1) != "theirs" || len(left) > 0 != back {
				t.Errorf("back: %t: it has %q, left are %v", back, n.who(ref1), left)
			}
		})
	}
}

// TestSentCopyOutlivesAFailover: the node that got the copy may have died before it made a replica.
// A failover before the copy was sent keeps nothing.
func TestSentCopyOutlivesAFailover(t *testing.T) {
	for last, want := range map[string]int{"before": 0, "after": 1} {
		inBubble(t, func(t *testing.T, n *node) {
			var failover atomic.Value
			failover.Store("before")
			n.put(plain)
			n.copy(t, ref1)
			n.open((&fakeData{}).config, func(c *Config) { c.LastFailover = func(api.Ref) string { return failover.Load().(string) } })
			n.agent.Sent(ref1)
			failover.Store(last)
			n.arrive(ref1, 3)
			time.Sleep(time.Second)
			if left := n.leftovers(t); n.who(ref1) != "theirs" || len(left) != want {
				t.Errorf("failover %s the sending: it has %q, left are %v", last, n.who(ref1), left)
			}
		})
	}
}

// TestArrivedAndLeft: what came here from elsewhere and sleeps keeps its data when it moves on,
// for the node that is to fetch them; also when this one was away meanwhile.
func TestArrivedAndLeft(t *testing.T) {
	for _, away := range []bool{false, true} {
		inBubble(t, func(t *testing.T, n *node) {
			d := &fakeData{}
			n.put(plain)
			n.open(d.config)
			n.place(ref1, func(i *api.Instance) {
				i.Generation, i.DataNode, i.Desired = 2, "n2", api.DesiredAsleep
				i.Observed = &api.Observed{State: api.StateAsleep, Desired: api.DesiredAsleep, Generation: 1}
			})
			n.expectSoon(ref1, api.StateAsleep, gateAsleep)
			if away {
				n.stop()
				n.agent = nil
			}
			n.moveAway(ref1)
			if away {
				n.open(d.config)
			}
			synctest.Wait()
			if n.who(ref1) != "theirs" || n.agent.transfers.has(ref1) {
				t.Errorf("away: %t: data %q, still noted as arrived: %t", away, n.who(ref1), n.agent.transfers.has(ref1))
			}
		})
	}
}
