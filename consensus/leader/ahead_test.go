package leader

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
)

func TestADrainWaitsForTheCopyAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, ref := newFake(t), api.Ref{Service: "app", ID: "a"}
		f.do(state.Command{PutNode: &state.PutNode{Node: api.Node{ID: "n2", Name: "n2", Eligibility: api.EligibilityDraining}}})
		f.put("a")
		f.do(state.Command{Place: &state.Place{Placements: []state.Placement{{Ref: ref, Node: "n2", Generation: 1}}}})
		f.do(state.Command{Report: &state.Report{Node: "n2", Reports: []api.Report{{Ref: ref, Observed: api.Observed{State: api.StateRunning, Generation: 1}}}}})
		results := make(chan bool)
		c := &copiesAhead{ended: make(chan struct{}, 1), copy: func(ctx context.Context, _ api.Ref, _ string) (copied bool) {
			select {
			case copied = <-results:
			case <-ctx.Done():
			}
			return copied
		}}
		defer c.close()
		to := func(node string) []state.Placement { return []state.Placement{{Ref: ref, Node: node, Generation: 2}} }
		expect := func(when string, plan, want []state.Placement, off ...string) {
			if got := c.filter(t.Context(), patientView{View: f.View(), shuttingDown: off}, plan); !slices.Equal(state.WithoutReasons(got), want) {
				t.Errorf("%s: got %v, want %v", when, got, want)
			}
		}
		expect("during the copy", to("n1"), nil)
		expect("at a shutdown", to("n1"), to("n1"), "n2")
		<-c.ended
		for copied, want := range map[bool]string{true: "n1", false: "better"} {
			expect("during the copy", to("n1"), nil)
			results <- copied
			<-c.ended
			expect("after the copy", to("better"), to(want))
			expect("after the drain", nil, nil)
		}
	})
}
