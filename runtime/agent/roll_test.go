package agent

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/driver"
)

var threeRefs = []api.Ref{ref1, ref2, ref3}

func version(v string) func(*api.Service) {
	return func(s *api.Service) { s.Env = map[string]string{"VERSION": v} }
}

// running counts the instances that run a version.
func (n *node) running(v string) (count int) {
	for _, ref := range threeRefs {
		if p := n.process(ref); p != nil && slices.Contains(p.spec.Env, "VERSION="+v) {
			count++
		}
	}
	return count
}

// TestRoll: a change of what programs are started from restarts those that run, one at a
// time; those that sleep use it when they wake.
func TestRoll(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		n.put(version("1"))
		n.open()
		for _, ref := range threeRefs {
			n.want(ref, api.DesiredRunning)
			n.expect(ref, api.StateRunning, gateOpen)
		}
		sleeper := api.Ref{Service: "web", ID: "sleeper"}
		n.want(sleeper, api.DesiredAsleep)
		n.onReady.set(func(context.Context, *fakeProcess) bool { time.Sleep(time.Second); return true })
		svc := n.put(version("2"))
		for i := range 3 {
			synctest.Wait()
			if got := n.running("2"); got != i+1 {
				t.Fatalf("after %ds %d are being replaced, want %d", i, got, i+1)
			}
			open := 0
			for _, ref := range threeRefs {
				if n.gateOf(ref) == gateOpen {
					open++
				}
			}
			if open != 2 {
				t.Errorf("%d serve during the roll, want 2", open)
			}
			time.Sleep(time.Second)
		}
		for _, ref := range threeRefs {
			if o := n.expect(ref, api.StateRunning, gateOpen); o.ServiceRevision != svc.Revision || o.Restarts != 1 {
				t.Errorf("%s: observed %+v", ref, o)
			}
		}
		if n.started(sleeper) != 0 {
			t.Error("a sleeper was started")
		}
		if err := n.agent.Wake(t.Context(), sleeper); err != nil {
			t.Fatal(err)
		}
		if p := n.process(sleeper); !slices.Contains(p.spec.Env, "VERSION=2") {
			t.Error("a sleeper woke up with the old service")
		}
	})
}

// TestRollHalts: when the new version does not come up, the others stay as they are,
// until the service is changed again.
func TestRollHalts(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		n.put(version("1"))
		n.open()
		for _, ref := range threeRefs {
			n.want(ref, api.DesiredRunning)
			n.expect(ref, api.StateRunning, gateOpen)
		}
		n.onReady.set(func(_ context.Context, p *fakeProcess) bool { return !slices.Contains(p.spec.Env, "VERSION=2") })
		n.put(version("2"))
		time.Sleep(15 * time.Second)
		synctest.Wait()
		if got := n.running("1"); got != 2 {
			t.Fatalf("%d keep running the old version, want 2", got)
		}
		n.put(version("3"))
		time.Sleep(time.Minute)
		synctest.Wait()
		if got := n.running("3"); got != 3 {
			t.Errorf("%d run the corrected version, want 3", got)
		}
	})
}

// TestRollAfterRecover: a service that changed while no ten ran.
func TestRollAfterRecover(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		n.put(version("1"))
		n.open()
		for _, ref := range threeRefs {
			n.want(ref, api.DesiredRunning)
			n.expect(ref, api.StateRunning, gateOpen)
		}
		n.stop()
		n.agent = nil
		n.put(version("2"))
		n.open()
		time.Sleep(time.Minute)
		synctest.Wait()
		if got := n.running("2"); got != 3 {
			t.Errorf("%d run the new version, want 3", got)
		}
	})
}

// TestRollStarting: a change that comes while the old version is being started.
func TestRollStarting(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		n.put(version("1"))
		n.onReady.set(func(_ context.Context, p *fakeProcess) bool { return slices.Contains(p.spec.Env, "VERSION=2") })
		n.open()
		n.want(ref1, api.DesiredRunning)
		woken := async(func() error { return n.agent.Wake(t.Context(), ref1) })
		n.expect(ref1, api.StateStarting, gateDown)
		n.put(version("2"))
		if err := <-woken; err != nil {
			t.Errorf("who waits is not served by the new version: %v", err)
		}
		n.expect(ref1, api.StateRunning, gateOpen)
	})
}

// newer is a service as its next revision, which is being rolled out.
func newer(svc *api.Service, v string) *api.Service {
	next := svc.Clone()
	next.Revision++
	next.Rollout = &api.Rollout{State: api.RolloutRolling, Revision: next.Revision, Promoted: svc.Revision}
	version(v)(next)
	return next
}

// TestTold: an instance runs exactly the revision that the leader says, after a restart of
// ten as well, and the others stay as they are.
func TestTold(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		old := n.put(version("1"))
		n.open()
		for _, ref := range threeRefs {
			n.want(ref, api.DesiredRunning)
			n.expect(ref, api.StateRunning, gateOpen)
		}
		next := newer(old, "2")
		n.tell(ref1, next)
		if o := n.expect(ref1, api.StateRunning, gateOpen); o.ServiceRevision != next.Revision || n.running("2") != 1 {
			t.Fatalf("%d run the new revision, observed %+v", n.running("2"), o)
		}
		n.stop()
		n.open()
		if n.expect(ref1, api.StateRunning, gateOpen); n.running("2") != 1 || n.running("1") != 2 || n.started(ref1) != 2 {
			t.Errorf("after a restart of ten %d run the new revision, %d the old one", n.running("2"), n.running("1"))
		}
		n.tell(ref1, nil)
		if o := n.expect(ref1, api.StateRunning, gateOpen); o.ServiceRevision != old.Revision || n.running("1") != 3 {
			t.Errorf("%d run the old revision again, observed %+v", n.running("1"), o)
		}
	})
}

// TestToldSleeper: who sleeps and is told to run a revision shows whether it works, once.
func TestToldSleeper(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		old := n.put(func(s *api.Service) { version("1")(s); s.IdleTimeout = api.Seconds(5) })
		n.open()
		n.want(ref1, api.DesiredAsleep)
		n.expectState(ref1, "")
		next := newer(old, "2")
		n.tell(ref1, next)
		n.expect(ref1, api.StateRunning, gateOpen)
		time.Sleep(10 * time.Second)
		if o := n.expect(ref1, api.StateAsleep, gateAsleep); o.ServiceRevision != next.Revision || n.started(ref1) != 1 {
			t.Errorf("started %d times, observed %+v", n.started(ref1), o)
		}
		n.stop()
		n.open()
		if n.expect(ref1, api.StateAsleep, gateAsleep); n.started(ref1) != 1 {
			t.Error("it was woken again")
		}
	})
}

// TestTrialIsShort: while others wait for the outcome, a program that ends is started once
// more, not as often as its service allows; with the promoted revision it works again.
func TestTrialIsShort(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		old := n.put(version("1"))
		n.open()
		n.want(ref1, api.DesiredRunning)
		n.expect(ref1, api.StateRunning, gateOpen)
		n.onStart.set(func(s driver.Spec) error {
			if slices.Contains(s.Env, "VERSION=2") {
				return errors.New("broken")
			}
			return nil
		})
		n.tell(ref1, newer(old, "2"))
		time.Sleep(2 * time.Second)
		if o := n.expect(ref1, api.StateFailed, gateDown); o.Reason != "broken; it was started twice" {
			t.Errorf("observed %+v", o)
		}
		n.tell(ref1, nil)
		n.expect(ref1, api.StateRunning, gateOpen)
	})
}

// TestOtherChangesAtOnce: what does not restart a program applies to one of an older
// revision too, whose number stays.
func TestOtherChangesAtOnce(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		old := n.put(version("1")) // never sleeps
		n.open()
		n.want(ref1, api.DesiredRunning)
		n.expect(ref1, api.StateRunning, gateOpen)
		kept := old.Clone()
		kept.IdleTimeout = api.Seconds(5)
		n.mu.Lock()
		n.services["web"] = kept
		n.mu.Unlock()
		n.changed(ref1)
		time.Sleep(10 * time.Second)
		n.expect(ref1, api.StateAsleep, gateAsleep)
	})
}

func TestSpecSum(t *testing.T) {
	base := testService(true)
	for name, c := range map[string]struct {
		change  func(*api.Service)
		restart bool
	}{
		"nothing":      {func(*api.Service) {}, false},
		"command":      {func(s *api.Service) { s.Command = "/x" }, true},
		"args":         {func(s *api.Service) { s.Args = []string{"x"} }, true},
		"env":          {func(s *api.Service) { s.Env = map[string]string{"A": "b"} }, true},
		"secret_env":   {func(s *api.Service) { s.SecretEnv = []string{"VERSION"} }, false},
		"workdir":      {func(s *api.Service) { s.Workdir = "/x" }, true},
		"isolation":    {func(s *api.Service) { s.Isolation = api.IsolationNamespace }, true},
		"socket":       {func(s *api.Service) { s.Socket = "/x" }, true},
		"memory_limit": {func(s *api.Service) { s.MemoryLimit = api.MiB }, true},
		"cpu_shares":   {func(s *api.Service) { s.CPUShares = 7 }, true},
		"idle_timeout": {func(s *api.Service) { s.IdleTimeout = api.Seconds(1) }, false},
		"health":       {func(s *api.Service) { s.Health = "/x" }, false},
		"restart":      {func(s *api.Service) { s.Restart = api.RestartNever }, false},
		"revision":     {func(s *api.Service) { s.Revision = 99 }, false},
		"stop_timeout": {func(s *api.Service) { s.StopTimeout = api.Seconds(1) }, false},
	} {
		svc := base.Clone()
		c.change(svc)
		if got := specSum(svc) != specSum(base); got != c.restart {
			t.Errorf("a change of %s needs a restart: %t, want %t", name, got, c.restart)
		}
		if svc.SameProgram(base) == c.restart {
			t.Errorf("api sees a change of %s otherwise", name)
		}
	}
	// Another version of ten must come to the same sum, or it would restart everything.
	if got, want := specSum(base), "388888739c38c937"; got != want {
		t.Errorf("sum %s, want %s", got, want)
	}
}
