package rollout_test

import (
	"slices"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/rollout"
	"github.com/tenement-fleet/tenement/consensus/state"
)

func TestOneATenthTheRestAndTheSleepers(t *testing.T) {
	w := newWorld(t, slices.Concat(running(21), sleeping("a", "b", "c", "d", "e"))...)
	w.deploy("v2")
	etag := w.service().Revision
	if took := w.roll(); took != 3*trial {
		t.Errorf("took %s, want three trials", took)
	}
	w.want(versions{"v2": 26}, "one [00], trial, tenth [01 02], trial, rest [03 04 05], rest [06 07 08], rest [09 10 11], "+
		"rest [12 13 14], rest [15 16 17], rest [18 19 20], trial, sleepers [a b c d], sleepers [e], done")
	w.wantEntry(api.HistoryPromoted, "26 of 26 instances work with it")
	if w.service().Revision != etag {
		t.Error("the rollout has changed the service's revision, by which users make sure of what they replace")
	}
}

// When all sleep, even a lazy rollout wakes one: a customer's request should not be the test.
func TestLazy(t *testing.T) {
	w := newWorld(t, sleeping("a", "b", "c")...)
	w.change(api.ServiceChange{Bundle: w.push("v2"), Lazy: true})
	w.roll()
	w.want(versions{"v2": 3}, "one [a], trial, done")
	w.wantEntry(api.HistoryPromoted, "2 asleep")
	w.put(func(s *api.Service) { s.RolloutRules = &api.RolloutRules{Lazy: true, Trial: new(api.Duration(0))} })
	w.deploy("v3")
	w.roll()
	w.want(versions{"v3": 3}, "one [a], done")
}

func TestFirstFailureGoesBack(t *testing.T) {
	w := newWorld(t, running(100)...)
	good := w.service().Program()
	w.deploy("bad")
	w.roll()
	w.want(versions{"v1": 100}, "one [00], undo, done")
	w.wantEntry(api.HistoryWentBack, "app:00 failed: ended with exit code 1")
	if s := w.service(); s.Program() != good || s.Rollout != nil {
		t.Errorf("got %+v", s)
	}
	w.change(api.ServiceChange{Env: map[string]string{"A": "1"}})
	if got := w.service().Bundle; got != "v1" {
		t.Errorf("a new variable has brought back %s", got)
	}
}

// The failure of a canary must not pass for one of the promoted revision, whose failure would let the
// next revision skip its trial and its way back.
func TestDeployWhileGoingBack(t *testing.T) {
	w := newWorld(t, running(1)...)
	w.deploy("bad")
	w.rollUntil(func(*api.Rollout) bool { return w.instance("00").State() == api.StateFailed })
	w.step()
	w.deploy("bad2")
	w.step()
	w.roll()
	w.wantRuns(versions{"v1": 1})
}

func TestTenantsWithDataStay(t *testing.T) {
	w := newWorld(t, running(4)...)
	w.scale(2)
	w.deploy("v2-02")
	w.roll()
	w.wantRuns(versions{"v2-02": 2, "v1": 4})
	if r := w.service().Rollout; r.State != api.RolloutHalted || r.Updated != 2 {
		t.Fatalf("got %+v", r)
	}
	w.do(steer(api.ActionResume))
	w.roll()
	w.want(versions{"v2-02": 2, "v1": 4}, "trial, rest [02], halted back [02]")

	w.deploy("bad") // its canary gets back what its data work with
	w.roll()
	w.want(versions{"v2-02": 2, "v1": 4}, "one [00], halted back [00]")
	w.do(steer(api.ActionAbort))
	w.roll()
	w.want(versions{"v1": 6}, "done")
}

// The only tenant that works with a halted revision keeps it when the next one fails.
func TestOnlyStayerKeepsItsRevision(t *testing.T) {
	w := newWorld(t, running(2)...)
	w.deploy("v2-01")
	w.roll()
	w.deploy("bad")
	w.roll()
	w.wantRuns(versions{"v2-01": 1, "v1": 1})
}

func TestFleetStartsNewShiftsWeightAndStopsOld(t *testing.T) {
	w := newWorld(t)
	w.put(func(s *api.Service) { s.MaxInstances = 3 })
	w.scale(3)
	w.deploy("v2")
	w.rollUntil(func(*api.Rollout) bool { return w.instance("f-new0") != nil })
	if got := w.instance("f-new0").EffectiveWeight(); got != 0 {
		t.Errorf("a spare begins with weight %d", got)
	}
	w.roll()
	w.want(versions{"v2": 3}, "one spares [{f 0}], shift [f-new0], trial, tenth [f-0], tenth [f-1], trial, rest [f-2], trial, drain [f-new0], done")

	w.deploy("bad") // reaches no member
	w.roll()
	w.want(versions{"v2": 3}, "one spares [{f 0}], undo")

	w.deploy("v3-f-2") // a stateless fleet goes back whole
	w.roll()
	w.wantRuns(versions{"v2": 3})
	w.wantEntry(api.HistoryWentBack, "app:f-2 failed")
}

func TestFleetWithoutSpares(t *testing.T) {
	w := newWorld(t)
	w.scale(1)
	w.noRoom = true
	w.deploy("v2")
	w.roll()
	w.want(versions{"v2": 1}, "one spares [{f 0}], one [f-0], trial, done")

	w.noRoom = false
	w.put(func(s *api.Service) { s.OnDisconnect = api.DisconnectStop }) // it must never run twice
	w.deploy("v3")
	w.roll()
	w.want(versions{"v3": 1}, "one [f-0], trial, done")
}

func TestTrialWantsUnbrokenHealth(t *testing.T) {
	for as, want := range map[api.State]time.Duration{
		api.StateDegraded: trial, api.StateBackoff: trial, api.StateStopping: trial / 2, api.StateStarting: trial / 2,
	} {
		w := newWorld(t, running(1)...)
		w.deploy("v2")
		w.rollToTrial(api.PhaseOne)
		w.now = w.now.Add(trial / 2)
		w.report("00", as)
		w.step()
		if took := w.roll(); took != want {
			t.Errorf("%s in the middle of its trial: %s more, want %s", as, took, want)
		}
	}
}

func TestCanaryThatStaysDegradedGoesBack(t *testing.T) {
	w := newWorld(t, running(2)...)
	w.deploy("v2")
	w.rollToTrial(api.PhaseOne)
	w.report("00", api.StateDegraded)
	w.hangs["00"] = true
	w.roll()
	w.want(versions{"v1": 2}, "undo, done")
}

func TestGuard(t *testing.T) {
	for name, c := range map[string]struct {
		rules     *api.RolloutRules
		old, next api.Answers // of each of two servers
		want      string
	}{
		"five points more": {nil, api.Answers{Total: 100, Failed: 3}, api.Answers{Total: 25, Failed: 2}, "v1"},
		"four points more": {nil, api.Answers{Total: 100, Failed: 4}, api.Answers{Total: 25, Failed: 2}, "v2"},
		"too few requests": {nil, api.Answers{Total: 100}, api.Answers{Total: 24, Failed: 24}, "v2"},
		"no old requests":  {nil, api.Answers{}, api.Answers{Total: 25, Failed: 2}, "v1"},
		"turned off":       {&api.RolloutRules{Guard: new(0)}, api.Answers{}, api.Answers{Total: 99, Failed: 99}, "v2"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, running(3)...)
			w.put(func(s *api.Service) { s.RolloutRules = c.rules })
			old := w.service().Program()
			w.deploy("v2")
			w.rollToTrial(api.PhaseTenth)
			counts := rollout.Server{Answers: map[uint64]api.Answers{old: c.old, w.service().Program(): c.next}}
			w.facts.Servers["n1"], w.facts.Servers["n2"] = counts, counts
			w.roll()
			w.wantRuns(versions{c.want: 3})
		})
	}
}

func TestFetch(t *testing.T) {
	start := func(node, failure string) *world {
		w := newWorld(t, running(2)...) // none on n3
		w.facts.Servers[node] = rollout.Server{Failure: failure, FailingSince: w.now}
		w.deploy("v2")
		if step := w.plan(); step != nil {
			t.Errorf("before %s has the bundle: %+v", node, step)
		}
		return w
	}
	w := start("n2", "disk full")
	w.roll()
	w.want(versions{"v1": 2}, "undo")
	w.wantEntry(api.HistoryWentBack, "server n2 can't fetch bundle v2: disk full")

	w = start("n2", "")
	w.roll()
	w.wantEntry(api.HistoryWentBack, "has not arrived within 5m")

	w = start("n2", "connection refused")
	w.setNode("n2", api.NodeDown)
	w.roll()
	w.want(versions{"v2": 2}, "one [00], trial, done")
	w.wantEntry(api.HistoryPromoted, ":01, may still run the former revision")

	w = start("n3", "disk full")
	w.roll()
	w.wantRuns(versions{"v2": 2})
}

func TestBuildHasAnEnd(t *testing.T) {
	w := newWorld(t, running(1)...)
	w.put(func(s *api.Service) { s.Build = "make" })
	w.roll()
	w.want(versions{"v1": 1}, "undo")
	w.wantEntry(api.HistoryWentBack, "the build has not ended")
}

func TestPauseAndPromote(t *testing.T) {
	w := newWorld(t, running(5)...)
	w.deploy("v2")
	if err := w.try(steer(api.ActionPromote)).Err; api.CodeOf(err) != api.CodeConflict {
		t.Errorf("promoted before the fetch: %v", err)
	}
	w.rollToTrial(api.PhaseOne)
	w.now = w.now.Add(trial)
	planned := w.plan()
	w.do(steer(api.ActionPause))
	w.do(state.Command{Roll: planned}) // the leader had not seen the pause
	w.now = w.now.Add(24 * time.Hour)
	w.roll()
	w.want(versions{"v2": 1, "v1": 4}, "")
	w.do(steer(api.ActionResume))
	w.rollToTrial(api.PhaseTenth)
	w.do(steer(api.ActionPromote))
	w.roll()
	w.want(versions{"v2": 5}, "done")

	w.deploy("v3")
	w.rollToTrial(api.PhaseOne)
	w.do(steer(api.ActionPause))
	w.report("00", api.StateFailed)
	w.step()
	w.want(versions{"v2": 5}, "undo")
}

// A new leader counts from when it took over: the cluster may have been down for a day.
func TestNewLeaderIsPatient(t *testing.T) {
	w := newWorld(t, running(1)...)
	w.deploy("v2")
	w.step()
	w.step()
	w.now = w.now.Add(24 * time.Hour)
	w.facts.StepSeen = w.now
	if step := w.plan(); step != nil {
		t.Errorf("got %+v", step)
	}
}

// Who runs the revision that was given up gets the new one first.
func TestSuperseded(t *testing.T) {
	w := newWorld(t, running(2)...)
	w.setNode("n1", api.NodeDown)
	w.deploy("v2")
	w.rollToTrial(api.PhaseOne)
	w.setNode("n1", api.NodeUp)
	w.deploy("v3")
	w.wantRuns(versions{"v1": 1, "v2": 1})
	w.roll()
	w.want(versions{"v3": 2}, "one [01], trial, tenth [00], trial, done")
}

func TestDeclaringTheFormerSettingsGoesBack(t *testing.T) {
	w := newWorld(t, running(3)...)
	w.deploy("v2")
	w.rollToTrial(api.PhaseTenth)
	w.deploy("v1")
	w.roll()
	w.want(versions{"v1": 3}, "done")
}

// Where nothing works there is nothing to lose: all get the new revision at once.
func TestNothingWorked(t *testing.T) {
	w := newWorld(t)
	w.deploy("bad")
	w.roll()
	w.scale(3)
	w.deploy("bad2")
	w.roll()
	w.wantRuns(versions{"bad2": 3})
	w.wantEntry(api.HistoryHalted, "app:f-0 failed")
	w.deploy("v2")
	w.roll()
	w.want(versions{"v2": 3}, "trial, done")
}

func TestOtherChangesApplyAtOnce(t *testing.T) {
	w := newWorld(t, running(3)...)
	first := w.service().Program()
	w.put(func(s *api.Service) { s.Health = "/old" })
	if s := w.service(); s.Rollout != nil || s.Program() != first {
		t.Errorf("a health path counts as a revision: %+v", s)
	}
	w.deploy("v2")
	w.put(func(s *api.Service) { s.IdleTimeout, s.Health = api.Seconds(7), "/new" })
	if s, _ := w.s.View().ServiceOf(w.instance("00")); s.Bundle != "v1" || s.IdleTimeout != api.Seconds(7) || s.Health != "/old" {
		t.Errorf("got %+v", s)
	}
}

func TestServerOfTheCanaryDies(t *testing.T) {
	w := newWorld(t, running(3)...)
	w.deploy("v2")
	w.rollToTrial(api.PhaseOne)
	w.setNode("n1", api.NodeDown)
	w.roll()
	w.want(versions{"v2": 3}, "one [01], trial, tenth [02], trial, done")
}

func TestInstanceWithItsOwnBundle(t *testing.T) {
	w := newWorld(t, running(1)...)
	w.deployOne("next", "v2")
	w.change(api.ServiceChange{Env: map[string]string{"A": "1"}})
	w.roll()
	w.want(versions{"v1": 1, "v2": 1}, "one [00], trial, done")
	w.deploy("bad")
	w.roll()
	w.wantRuns(versions{"v1": 1, "v2": 1})
	w.deploy("v3")
	w.roll()
	w.wantRuns(versions{"v3": 2})
}
