package leader

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
)

// runShutdowns is run with nodes n1, which leads, n2 and n3, of which two must stay up, and a
// program that runs on n2 and keeps data.
func runShutdowns(t *testing.T, test func(t *testing.T, f *fakeCluster, s *Shutdowns)) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t)
		s := NewShutdowns(func(without func(string) bool) bool {
			up := 0
			for n := range f.View().Nodes() {
				if !without(n.ID) {
					up++
				}
			}
			return up >= 2
		}, time.Now)
		f.two(func() {
			f.do(state.Command{PutNode: &state.PutNode{Node: api.Node{ID: "n3", Name: "n3", Eligibility: api.EligibilityCordoned, StateVersion: state.StateVersion}}})
			f.answer("n3", nil)
			f.report("n2", false)
		})
		done := make(chan struct{})
		go func() {
			defer close(done)
			Run(t.Context(), Config{Cluster: f, Prober: f, Shutdowns: s, Logger: slog.New(slog.DiscardHandler)})
		}()
		test(t, f, s)
		f.lead(false)
		t.Cleanup(func() { <-done })
	})
}

// report says that the instances of services replace and stop run on a node.
func (f *fakeCluster) report(node string, dataHere bool) {
	for _, service := range []string{"replace", "stop"} {
		i, _ := f.View().Instance(api.Ref{Service: service, ID: "x"})
		f.do(state.Command{Report: &state.Report{Node: node, Reports: []api.Report{{
			Ref: i.Ref(), DataHere: dataHere, Observed: api.Observed{State: api.StateRunning, Generation: i.Generation},
		}}}})
	}
}

// begins has a node say for a time that its machine is about to be off, until the leader says
// that it need not wait, and returns how long that was.
func begins(f *fakeCluster, s *Shutdowns, node string, limit time.Duration, meanwhile func(since time.Duration)) time.Duration {
	began := time.Now()
	for s.Begin(f.View(), node) && time.Since(began) < limit {
		time.Sleep(100 * time.Millisecond)
		synctest.Wait()
		meanwhile(time.Since(began))
	}
	return time.Since(began)
}

// TestShutdown: what runs on a machine that is about to be off moves with its data.
func TestShutdown(t *testing.T) {
	runShutdowns(t, func(t *testing.T, f *fakeCluster, s *Shutdowns) {
		took := begins(f, s, "n2", time.Minute, func(since time.Duration) {
			if since >= 3*time.Second && f.on("replace") == "n1" {
				f.report("n1", true) // it has fetched them
			}
		})
		between(t, "moving", took, 3*time.Second, 4*time.Second)
		s.End("n2")
		time.Sleep(time.Minute)
		if f.on("replace") != "n1" || f.on("keep") != "n2" {
			t.Errorf("replace is on %s, keep on %s", f.on("replace"), f.on("keep"))
		}
	})
}

// TestShutdownIsTooShort: data that could not be copied in time are waited for where they are,
// whether the node has said that it ends or was killed meanwhile.
func TestShutdownIsTooShort(t *testing.T) {
	for _, killed := range []bool{false, true} {
		runShutdowns(t, func(t *testing.T, f *fakeCluster, s *Shutdowns) {
			between(t, "moving", begins(f, s, "n2", time.Minute, func(time.Duration) {}), time.Minute, time.Minute+time.Second)
			if f.on("replace") != "n1" {
				t.Fatal("it does not move")
			}
			if !killed {
				s.End("n2")
			}
			between(t, "back", waitFor(t, func() bool { return f.on("replace") == "n2" }), 0, shutdownSilence+time.Second)
		})
	}
}

// TestShutdownOfAll: nothing moves when too few machines stay on.
func TestShutdownOfAll(t *testing.T) {
	runShutdowns(t, func(t *testing.T, f *fakeCluster, s *Shutdowns) {
		if !s.Begin(f.View(), "n2") {
			t.Error("the first is not to wait")
		}
		time.Sleep(shutdownDelay / 2)
		if s.Begin(f.View(), "n3") || s.Begin(f.View(), "n2") {
			t.Error("they are to wait")
		}
		time.Sleep(time.Minute)
		if f.on("replace") != "n2" {
			t.Errorf("it has moved to %s", f.on("replace"))
		}
	})
}

// A node said that it would be back, and then its machine was switched off.
func TestLeftMachineIsOff(t *testing.T) {
	run(t, func(t *testing.T, f *fakeCluster) {
		f.two()
		time.Sleep(time.Second)
		f.do(state.Command{NodeStatus: &state.NodeStatus{ID: "n2", Status: api.NodeLeft, At: time.Now()}})
		f.answer("n2", ErrLeaving) // it finishes what it was asked for
		time.Sleep(10 * time.Second)
		f.answer("n2", ErrRefused)
		time.Sleep(10 * time.Second)
		if f.status("n2") != api.NodeLeft {
			t.Fatalf("%s while its machine answers", f.status("n2"))
		}
		f.silence("n2")
		between(t, "replaced", waitFor(t, func() bool { return f.on("replace") == "n1" }), 7*time.Second, 10*time.Second)
	})
}
