package rollout_test

import (
	"slices"
	"testing"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/rollout"
)

// migrating returns three tenants on trial in a phase of v2, which migrates their data.
func migrating(t *testing.T, phase api.RolloutPhase) *world {
	w := newWorld(t, running(3)...)
	w.put(func(s *api.Service) { s.Migrate = "migrate" })
	w.deploy("v2")
	w.rollToTrial(phase)
	return w
}

func (w *world) tripGuard() {
	w.facts.Servers["n1"] = rollout.Server{Answers: map[uint64]api.Answers{w.service().Program(): {Total: 50, Failed: 50}}}
	w.roll()
}

func TestGuardTakesAMigratedCanaryBack(t *testing.T) {
	w := migrating(t, api.PhaseOne)
	w.tripGuard()
	w.wantRuns(versions{"v1": 3})
	w.wantEntry(api.HistoryWentBack, "The data of app:00 stay migrated")
}

func TestOnlyAUserTakesMigratedTenantsBack(t *testing.T) {
	w := migrating(t, api.PhaseTenth)
	w.tripGuard()
	w.wantRuns(versions{"v2": 2, "v1": 1})
	w.wantEntry(api.HistoryHalted, "5xx")

	w.report("00", api.StateFailed)
	if step := w.plan(); step != nil {
		t.Errorf("a failure after the halt: %+v", step)
	}
	w.serve()
	w.do(steer(api.ActionAbort))
	w.wantRuns(versions{"v1": 3})
	w.wantEntry(api.HistoryWentBack, "The data of app:00 and 1 more stay migrated")
}

func TestThoseThatFailedBeforeTryLast(t *testing.T) {
	w := newWorld(t, slices.Concat(running(1), sleeping("a"))...)
	w.change(api.ServiceChange{Bundle: w.push("v2-a"), Lazy: true})
	w.roll()
	w.wantRuns(versions{"v2-a": 2})
	w.report("a", api.StateFailed) // at its next wake

	w.deploy("v3-a")
	w.roll()
	w.want(versions{"v3-a": 2}, "one [00], trial, failing [a], done")
	w.wantEntry(api.HistoryPromoted, "as with the former revision, app:a failed")

	w.hangs["a"] = true
	w.deploy("v4-a")
	w.roll()
	w.want(versions{"v4-a": 2}, "one [00], trial, failing [a], done")

	w.hangs["a"] = false
	w.serve()
	w.deploy("v5")
	w.roll()
	w.wantEntry(api.HistoryPromoted, "2 of 2 instances work")
}

func TestForcedPromotionNamesWhatFails(t *testing.T) {
	w := newWorld(t, running(3)...)
	w.deploy("v2-02")
	w.rollToTrial(api.PhaseOne)
	w.do(steer(api.ActionPromote))
	w.roll()
	w.wantEntry(api.HistoryFailed, "app:02 failed")
}

func TestWayBackNamesWhatFails(t *testing.T) {
	w := migrating(t, api.PhaseOne)
	w.do(steer(api.ActionAbort))
	w.report("00", api.StateFailed)
	w.hangs["00"] = true
	w.roll()
	w.wantEntry(api.HistoryFailed, "app:00 failed")
}

func TestSecondRollbackJoinsTheFirst(t *testing.T) {
	w := migrating(t, api.PhaseOne)
	w.roll()
	w.do(rollback())
	w.do(rollback())
	w.do(steer(api.ActionPause))
	w.do(rollback())
	w.roll()
	w.wantRuns(versions{"v1": 3})
}
