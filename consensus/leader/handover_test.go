package leader

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
)

// The node follows again either before the state says that it is behind, or after.
func TestADrainWaitsUntilItsNodeFollows(t *testing.T) {
	for _, fullFor := range []time.Duration{time.Second, time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			f, ref := newFake(t), api.Ref{Service: "app", ID: "a"}
			f.do(state.Command{PutNode: &state.PutNode{Node: api.Node{ID: "n2", Name: "n2", Eligibility: api.EligibilityDraining}}})
			for _, id := range []string{"n1", "n2"} {
				f.do(state.Command{DescribeNode: &state.DescribeNode{Node: api.Node{ID: id, Name: id, StateVersion: state.StateVersion}}})
			}
			f.answer("n2", nil)
			f.put("a")
			f.do(state.Command{Place: &state.Place{Placements: []state.Placement{{Ref: ref, Node: "n2", Generation: 1}}}})
			f.do(state.Command{Report: &state.Report{Node: "n2", Reports: []api.Report{{Ref: ref, Observed: api.Observed{State: api.StateAsleep, Generation: 1}}}}})
			var freed atomic.Bool
			ctx, cancel := context.WithCancel(t.Context())
			done := make(chan struct{})
			defer func() { cancel(); <-done }()
			go func() {
				defer close(done)
				Run(ctx, Config{Cluster: f, Prober: f, Logger: slog.New(slog.DiscardHandler), Follows: func(context.Context, string) error {
					if freed.Load() {
						return nil
					}
					return errors.New("its disk is full")
				}})
			}()
			f.lead(true)
			on := func() string { i, _ := f.View().Instance(ref); return i.Node }
			if time.Sleep(fullFor); on() != "n2" {
				t.Fatalf("it has left for %s within %s", on(), fullFor)
			}
			freed.Store(true)
			between(t, "the move", waitFor(t, func() bool { return on() == "n1" }), 0, 2*followEvery)
		})
	}
}
