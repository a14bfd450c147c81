package rollout_test

import (
	"slices"
	"testing"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/rollout"
	"github.com/tenement-fleet/tenement/consensus/state"
)

// These rules come from failures of other orchestrators. DESIGN.md lists all of them with their tests.

func TestEachServerIsOneTarget(t *testing.T) {
	w := newWorld(t, running(30)...)
	for _, id := range []string{"n4", "n5"} {
		w.do(state.Command{DescribeNode: &state.DescribeNode{Node: api.Node{ID: id, Name: id, StateVersion: state.StateVersion}}})
	}
	w.do(state.Command{SetNode: &state.SetNode{ID: "n5", Eligibility: api.EligibilityDraining}})
	w.setNode("n3", api.NodeDown)
	var got []string
	for _, target := range rollout.Targets(w.s.View(), w.service()) {
		got = append(got, target.ID)
	}
	if want := []string{"n1", "n2", "n4"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestReplacedInstanceKeepsItsRevision(t *testing.T) {
	w := newWorld(t, running(2)...)
	w.deploy("v2")
	w.rollToTrial(api.PhaseOne)
	w.place("01", "n3")
	w.add(api.Instance{ID: "new"})
	w.scale(2)
	w.wantRuns(versions{"v2": 1, "v1": 4})
	w.place("00", "n3")
	w.wantRuns(versions{"v2": 1, "v1": 4})
}

func TestGoingBackSkipsTheCanary(t *testing.T) {
	w := newWorld(t, slices.Concat(running(6), sleeping("a"))...)
	for _, version := range []string{"v2", "v3", "bad"} {
		w.deploy(version)
		w.roll()
	}
	w.wantRuns(versions{"v3": 7})
	for _, version := range []string{"v2", "v1"} { // each goes further back
		w.do(rollback())
		if took := w.roll(); took != 0 {
			t.Errorf("took %s", took)
		}
		w.want(versions{version: 7}, "rest [00 01], rest [02 03], rest [04 05], done")
	}
}

func TestSuccessMeansSeenRunning(t *testing.T) {
	w := newWorld(t, running(1)...)
	w.hangs["00"] = true // its last report says healthy, of v1
	w.deploy("v2")
	w.roll()
	w.wantRuns(versions{"v1": 1})
	w.wantEntry(api.HistoryWentBack, "app:00 has not become and stayed healthy")

	w.setNode("n1", api.NodeDown)
	w.deploy("v2")
	w.roll()
	w.want(versions{"v1": 1}, "undo")
	w.wantEntry(api.HistoryWentBack, "no instance could try it")
}

func TestAbortUndoesOnlyWhatItDid(t *testing.T) {
	w := newWorld(t, running(3)...)
	w.deployOne("own", "v9")
	w.deploy("v2")
	w.rollToTrial(api.PhaseTenth)
	w.put(func(s *api.Service) { s.IdleTimeout = api.Seconds(7) })
	w.add(api.Instance{ID: "new"})
	untouched := w.instance("02")
	w.do(steer(api.ActionAbort))
	w.do(steer(api.ActionAbort)) // the second one goes no further back
	w.wantRuns(versions{"v1": 4, "v9": 1})
	if w.instance("02") != untouched || w.service().IdleTimeout != api.Seconds(7) {
		t.Errorf("got %+v and %+v", w.instance("02"), w.service())
	}
	w.roll()
	if err := w.try(steer(api.ActionAbort)).Err; api.CodeOf(err) != api.CodeConflict {
		t.Errorf("an abort without a rollout: %v", err)
	}
}

func TestCorrectionThatDiesSoonIsNoSuccess(t *testing.T) {
	w := newWorld(t)
	w.deploy("bad")
	w.roll()
	w.scale(1)
	w.deploy("v2")
	w.rollToTrial(api.PhaseAll)
	w.hangs["f-0"] = true
	w.report("f-0", api.StateFailed)
	w.roll()
	w.wantEntry(api.HistoryHalted, "app:f-0 failed")
}
