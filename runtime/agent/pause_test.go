package agent

import (
	"errors"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// TestStill: nothing runs and nothing starts while the data are worked on; what ran runs
// again afterwards, and who asked for it meanwhile has waited. Data that do not persist stay.
func TestStill(t *testing.T) {
	for name, asleep := range map[string]bool{"running": false, "asleep": true} {
		for _, wake := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				inBubble(t, func(t *testing.T, n *node) { still(t, n, asleep, wake) })
			})
		}
	}
}

func still(t *testing.T, n *node, asleep, wake bool) {
	n.put(ephemeralService)
	n.open()
	n.want(ref1, api.DesiredRunning)
	n.expect(ref1, api.StateRunning, gateOpen)
	if asleep {
		time.Sleep(2 * time.Minute)
		n.expect(ref1, api.StateAsleep, gateAsleep)
	}
	var woken <-chan error
	failed := errors.New("failed")
	err := n.agent.WhileAtRest(t.Context(), ref1, func() error {
		if wake {
			woken = async(func() error { return n.agent.Wake(t.Context(), ref1) })
		}
		time.Sleep(time.Minute)
		if n.process(ref1) != nil || !n.hasData(ref1) {
			t.Errorf("has a process: %t, data: %t", n.process(ref1) != nil, n.hasData(ref1))
		}
		if err := n.agent.WhileAtRest(t.Context(), ref1, func() error { return nil }); api.CodeOf(err) != api.CodeConflict {
			t.Errorf("a second one: %v", err)
		}
		return failed
	})
	if !errors.Is(err, failed) {
		t.Errorf("Still = %v", err)
	}
	if wake {
		if err := <-woken; err != nil {
			t.Errorf("Wake = %v", err)
		}
	}
	time.Sleep(time.Second)
	if asleep && !wake {
		n.expect(ref1, api.StateAsleep, gateAsleep)
	} else {
		n.expect(ref1, api.StateRunning, gateOpen)
	}
}

// TestStillDuringStop: a request that comes while the program ends does not start it.
func TestStillDuringStop(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		n.put(plain)
		n.open()
		n.want(ref1, api.DesiredRunning)
		n.expect(ref1, api.StateRunning, gateOpen)
		var woken <-chan error
		n.onTerm.set(func(p *fakeProcess) {
			woken = async(func() error { return n.agent.Wake(t.Context(), ref1) })
			time.AfterFunc(time.Second, func() { n.crash(ref1) })
		})
		err := n.agent.WhileAtRest(t.Context(), ref1, func() error {
			if n.process(ref1) != nil {
				t.Error("it runs")
			}
			return nil
		})
		if err := errors.Join(err, <-woken); err != nil {
			t.Error(err)
		}
		n.onTerm.set(nil)
	})
}

// TestStillBehindFence: an instance that should run does so again when the lease is back.
func TestStillBehindFence(t *testing.T) {
	for _, before := range []bool{true, false} {
		inBubble(t, func(t *testing.T, n *node) {
			n.put(plain)
			n.open()
			n.want(ref1, api.DesiredRunning)
			n.expect(ref1, api.StateRunning, gateOpen)
			n.fence(ref1, before)
			time.Sleep(time.Second)
			if err := n.agent.WhileAtRest(t.Context(), ref1, func() error { n.fence(ref1, true); return nil }); err != nil {
				t.Fatal(err)
			}
			n.expect(ref1, api.StatePending, gateHeld)
			n.fence(ref1, false)
			n.expect(ref1, api.StateRunning, gateOpen)
		})
	}
}
