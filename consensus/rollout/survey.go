package rollout

import (
	"cmp"
	"slices"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// progress is how far an instance is with the new revision.
type progress uint8

const (
	aside    progress = iota // does not count: stopped, never placed, or a spare that is no use
	exempt                   // keeps a bundle of its own
	away                     // its server is down, or its data are on their way
	troubled                 // fails with another revision, so it would tell nothing of the new one
	waiting                  // awake, and runs another revision
	resting                  // asleep, and has not run the new revision
	trying                   // is to run the new revision, and is not healthy with it
	working                  // works with it
	failing                  // fails with it
	progresses
)

// roll is a rollout and its instances.
type roll struct {
	*api.Rollout
	view    View
	service *api.Service
	rules   *api.RolloutRules
	facts   Facts
	now     time.Time
	age     time.Duration   // of its step
	batch   map[string]bool // the ids of the instances that the step waits for
	spares  []*api.Instance
	by      [progresses][]*api.Instance
}

func survey(v View, s *api.Service, now time.Time, f Facts) *roll {
	r := &roll{Rollout: s.Rollout, view: v, service: s, rules: s.RolloutRules.WithDefaults(), facts: f, now: now, batch: map[string]bool{}}
	r.age = now.Sub(cmp.Or(f.StepSeen, r.Since))
	for _, id := range v.Batch(s.Name) {
		r.batch[id] = true
	}
	for i := range v.Instances(s.Name) {
		at := r.progressOf(i)
		if r.excused(i) && (at == failing || at == trying && r.late()) {
			at = troubled
		}
		r.by[at] = append(r.by[at], i)
		if i.IsSpare() {
			r.spares = append(r.spares, i)
		}
	}
	return r
}

// excused reports whether an instance tries the revision after it has failed with the promoted one.
func (r *roll) excused(i *api.Instance) bool {
	return r.Phase == api.PhaseFailing && r.batch[i.ID]
}

// migrated reports whether an unpromoted revision may have migrated an instance's data.
func (r *roll) migrated(i *api.Instance) bool {
	s, _ := r.view.ServiceOf(i)
	return i.ServiceRevision != 0 && !i.IsSpare() && s.Migrate != "" && i.HasData(s) && r.hasStarted(i)
}

// curable returns the instances in trouble that have a server to try the revision on.
func (r *roll) curable() []*api.Instance {
	return slices.DeleteFunc(slices.Clone(r.by[troubled]), func(i *api.Instance) bool { return i.Node == "" || r.excused(i) })
}

// limit is how long a step may take. The servers bound its parts, and give better reasons.
func (r *roll) limit() time.Duration {
	return (r.service.StopTimeout + r.rules.Timeout + 2*r.service.StartupTimeout + *r.rules.Trial).Std()
}

func (r *roll) late() bool { return r.age >= r.limit() }

func (r *roll) lazy() bool {
	return r.Lazy || r.rules.Lazy || r.Restores != 0 || r.Promoted == r.Revision
}

// moved counts the instances that have the revision, without spares.
func (r *roll) moved() int {
	return regular(r.by[trying]) + regular(r.by[working]) + regular(r.by[failing])
}

// total counts the instances that take part.
func (r *roll) total() int {
	n := r.moved() + len(r.by[waiting])
	if !r.lazy() {
		n += len(r.by[resting])
	}
	return n
}

// regular counts the instances that are no spares.
func regular(instances []*api.Instance) (n int) {
	for _, i := range instances {
		if !i.IsSpare() {
			n++
		}
	}
	return n
}

// up reports whether a node hears the leader's decisions.
func up(n *api.Node) bool { return n.Reachable() && n.Behind == "" }

func (r *roll) progressOf(i *api.Instance) progress {
	n, placed := r.view.Node(i.Node)
	o, told := i.Observed, i.ServiceRevision == r.Revision
	switch {
	case r.view.Exempt(i):
		return exempt
	case i.Desired == api.DesiredStopped, i.IsSpare() && i.Desired != api.DesiredRunning:
		return aside
	case i.IsSpare() && !placed && r.batch[i.ID] && r.age < sparePatience:
		return trying
	case i.IsSpare() && o != nil && o.Unable && !r.service.HasBundle(): // not every server has that path
		return aside
	case !placed && o == nil:
		return aside
	case told && o != nil && o.ServiceRevision >= r.Revision && o.State == api.StateFailed: // wherever it is now
		return failing
	case !placed && o.State == api.StateFailed:
		return troubled
	case !placed || !up(n):
		return away
	case told, r.Promoted == r.Revision && i.State() != api.StateAsleep && i.State() != api.StateStopped:
		return r.progressWithNew(i)
	default:
		return r.progressWithOther(i)
	}
}

// hasStarted reports whether an instance's server has begun with the revision that is named for it.
func (r *roll) hasStarted(i *api.Instance) bool {
	return i.Observed != nil && i.Observed.ServiceRevision >= cmp.Or(i.ServiceRevision, r.Promoted)
}

// progressWithNew returns the progress of an instance that is to run the new revision.
func (r *roll) progressWithNew(i *api.Instance) progress {
	o := i.Observed
	switch {
	case !r.hasStarted(i) || o.Generation != i.Generation || o.State == api.StatePending:
		return trying
	case o.State == api.StateStopped && o.Desired == api.DesiredStopped: // a user has just released it
		return trying
	case o.State == api.StateFailed, o.State == api.StateUnhealthy, o.State == api.StateStopped:
		return failing
	case o.State == api.StateAsleep, o.State == api.StateRunning && o.Healthy:
		return working
	case r.batch[i.ID], r.Promoted == r.Revision, o.State == api.StateBackoff, o.State == api.StateDegraded, o.Reason != "":
		return trying
	default:
		return working // it was healthy, and now falls asleep or wakes: among many tenants one always does
	}
}

// progressWithOther returns the progress of an instance that is to run another revision. Trouble
// with a revision that was given up is a reason to get the new one first.
func (r *roll) progressWithOther(i *api.Instance) progress {
	switch state := i.State(); {
	case state == api.StateAsleep:
		return resting
	case state == api.StateStopped:
		return aside
	case state == api.StatePending && i.DataNode != "" && i.DataNode != api.DataNone:
		return away
	case ailing(i) && i.ServiceRevision == 0 && i.Observed.ServiceRevision == r.Promoted:
		return troubled
	default:
		return waiting // also one that was just sent back: its last report is about the revision that it left
	}
}

func ailing(i *api.Instance) bool {
	state := i.State()
	return state == api.StateFailed || state == api.StateBackoff || state == api.StateUnhealthy
}

// strays returns the instances that have to leave a revision which was given up, because the rollout
// will not move them soon: those that would start with it, unless their data need it, and those that
// fail with it while the rollout stands still.
func (r *roll) strays() []*api.Instance {
	stays := func(i *api.Instance) bool {
		return i.ServiceRevision == 0 || i.ServiceRevision == r.Revision || r.view.Single(i)
	}
	out := slices.DeleteFunc(slices.Concat(r.by[resting], r.by[aside], r.by[away]), func(i *api.Instance) bool {
		return stays(i) || i.HasData(r.service) && r.hasStarted(i)
	})
	for _, i := range r.by[waiting] {
		if r.State != api.RolloutRolling && !stays(i) && ailing(i) && !r.migrated(i) && i.Observed.ServiceRevision < r.Revision {
			out = append(out, i)
		}
	}
	return out
}

// first returns the instance that is to try the new revision; nil if none can. A sleeping one is only
// woken for it when none is awake. One in trouble tries it for those that are away: it may be the cure.
func (r *roll) first() *api.Instance {
	choices := [][]*api.Instance{r.by[waiting], r.by[resting]}
	if len(r.by[away]) > 0 {
		choices = append(choices, r.curable())
	}
	for _, all := range choices {
		if len(all) > 0 {
			return slices.MinFunc(all, func(a, b *api.Instance) int { return cmp.Compare(r.rank(a), r.rank(b)) })
		}
	}
	return nil
}

// rank puts first an instance that was disturbed already, then one whose spare disturbs nobody.
func (r *roll) rank(i *api.Instance) int {
	switch {
	case i.ServiceRevision != 0:
		return 0
	case r.needsSpare(i):
		return 1
	case i.Observed != nil && i.Observed.Healthy:
		return 2
	case i.Desired == api.DesiredRunning:
		return 3
	default:
		return 4
	}
}
