package rollout

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
)

// Target is a server that is to have a service's bundle before the first instance moves.
type Target struct {
	*api.Node
	// Hosts says that it has instances of the service. The other targets may get some.
	Hosts bool
}

// Targets returns the targets of a service that are up, ordered by id.
func Targets(v View, s *api.Service) []Target {
	hosts := map[string]bool{}
	for i := range v.Instances(s.Name) {
		hosts[i.Node] = true
	}
	var out []Target
	for n := range v.Nodes() {
		excluded := n.Eligibility != "" && n.Eligibility != api.EligibilityEligible ||
			s.Placement != nil && slices.ContainsFunc(s.Placement.Constraints, func(c api.Constraint) bool { return !c.Compile()(n) })
		if up(n) && (hosts[n.ID] || !excluded) {
			out = append(out, Target{n, hosts[n.ID]})
		}
	}
	return out
}

// fetch returns the step after all targets have the bundle, or one has failed to get it. A server
// without instances of the service fails the rollout only if no server has the bundle.
func (r *roll) fetch() *state.Roll {
	fetched, busy, failure := 0, 0, ""
	for _, t := range Targets(r.view, r.service) {
		said := r.facts.Servers[t.ID]
		gaveUp := said.Failure != "" && r.now.Sub(said.FailingSince) >= fetchPatience
		switch {
		case said.Fetched:
			fetched++
		case !gaveUp && r.age < r.rules.Timeout.Std():
			busy++
		default:
			why := cmp.Or(said.Failure, "it has not arrived within "+r.rules.Timeout.String())
			failure = fmt.Sprintf("server %s can't fetch bundle %s: %s", t.Name, api.ShortDigest(r.service.RunBundle()), why)
			if t.Hosts {
				return r.undo(failure)
			}
		}
	}
	switch {
	case busy > 0:
		return nil
	case fetched == 0 && failure != "":
		return r.undo(failure)
	default:
		return r.enter(r.firstPhase())
	}
}

// guard says how much worse the new revision answers than the promoted one; "" if the rules allow it.
func (r *roll) guard() string {
	if *r.rules.Guard == 0 || r.Restores != 0 || r.State == api.RolloutHalted {
		return ""
	}
	promoted, _ := r.view.ServiceOf(&api.Instance{Service: r.service.Name})
	old, next := r.answers(promoted.Program()), r.answers(r.service.Program())
	const rounding = 1e-9
	if next.Total < uint64(r.rules.GuardRequests) || percent(next)-percent(old) < float64(*r.rules.Guard)-rounding {
		return ""
	}
	return fmt.Sprintf("it answered %d of %d requests with 5xx (%.1f %%), revision %d only %d of %d (%.1f %%)",
		next.Failed, next.Total, percent(next), promoted.Program(), old.Failed, old.Total, percent(old))
}

// answers adds up the counts of all servers.
func (r *roll) answers(program uint64) (sum api.Answers) {
	for _, s := range r.facts.Servers {
		sum.Total += s.Answers[program].Total
		sum.Failed += s.Answers[program].Failed
	}
	return sum
}

func percent(a api.Answers) float64 { return 100 * float64(a.Failed) / float64(max(a.Total, 1)) }
