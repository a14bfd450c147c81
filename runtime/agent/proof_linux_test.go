package agent

import (
	"slices"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// The leader takes a sleeper's report of a revision as proof that the revision works.
func TestFailedSleeperIsTriedAgain(t *testing.T) {
	n, v1 := onFirst(t)
	n.want(ref1, api.DesiredAsleep)
	n.reaches(api.StateAsleep, 1, "")
	broken := n.version(2, func(s *api.Service) { s.Command = "false" })
	n.try(broken)
	n.reaches(api.StateFailed, 2, "")
	n.promote(v1)
	n.reaches(api.StateAsleep, 1, "")
	n.try(broken) // the rollout is resumed
	n.reaches(api.StateFailed, 2, "")
	n.try(n.version(3))
	n.reaches(api.StateAsleep, 3, "")
	n.wantDB("13")
}

func TestTrialIsCheckedEverySecond(t *testing.T) {
	svc := testService(true)
	svc.HealthInterval, svc.Rollout = api.Seconds(60), &api.Rollout{Revision: 2, Promoted: 1}
	began := time.Unix(1000, 0)
	for age, want := range map[time.Duration]time.Duration{9 * time.Second: time.Second, time.Hour: time.Minute} {
		s := step{machine: machine{Service: svc, Phase: running, WarmUntil: began}, now: began.Add(age)}
		passCheck(&s)
		if !slices.Contains(s.actions, action{do: doCheck, after: want}) {
			t.Errorf("after %s: got %+v, want a check in %s", age, s.actions, want)
		}
	}
}
