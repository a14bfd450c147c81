package agent

import (
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// TestUnusedCopy: an instance is called back before anything has run here on the data that came.
// They are known to be a copy then; those that a program has had may be the newest.
func TestUnusedCopy(t *testing.T) {
	for name, c := range map[string]struct{ used, restart bool }{
		"unused": {}, "unused, ten started again": {restart: true}, "used": {used: true}, "used, ten started again": {true, true},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, n *node) {
				d := &fakeData{}
				n.put(plain)
				n.open(d.config)
				state, gate := api.StateRunning, gateOpen
				if !c.used { // for the cluster does not hear that they are here
					n.onReport.set(func([]api.Report) error { return errNo })
					state, gate = api.StatePending, gateDown
				}
				n.arrive(ref1, 2)
				n.expectSoon(ref1, state, gate)
				if c.restart {
					n.stop()
					n.agent = nil
				}
				n.moveAway(ref1)
				if c.restart {
					n.open(d.config)
				}
				time.Sleep(time.Minute)
				if n.who(ref1) != "theirs" || n.agent.IsCopy(ref1) == c.used {
					t.Errorf("data %q, a copy: %t", n.who(ref1), n.agent.IsCopy(ref1))
				}
			})
		})
	}
}
