// Package schedule decides which node runs which instance. It is pure: a view of the state
// and a time go in, placements come out. The same view gives the same placements, whatever
// the order in which it yields its objects. DESIGN.md says how it chooses, and why.
package schedule

import (
	"iter"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
)

// View is what planning needs of the state. A *[state.View] is one.
type View interface {
	Index() uint64
	Nodes() iter.Seq[*api.Node]
	Service(name string) (*api.Service, bool)
	Fleet(ref api.Ref) (*api.Fleet, bool)
	// Instances yields the instances of a service, or of all with "".
	Instances(service string) iter.Seq[*api.Instance]
	// InstancesOn yields the instances that are placed on a node, on none with "".
	InstancesOn(node string) iter.Seq[*api.Instance]
	// Unfit yields the instances that a node could not execute.
	Unfit() iter.Seq[*api.Instance]
	// Remains returns what the last instance of a name has left, while the name has none.
	Remains(ref api.Ref) (*state.Remains, bool)
}

var _ View = (*state.View)(nil)

// ShuttingDown is the eligibility of a node whose machine is about to be off: its awake
// instances move away, all at once. Only a leader's view has it; it is never stored.
const ShuttingDown api.Eligibility = "shutting down"

// Leases tells which unreachable nodes may still be running the instances of services whose
// on_disconnect is stop.
type Leases interface {
	// Ended reports whether the node has provably stopped such instances by itself.
	Ended(node string, now time.Time) bool
}

// Plan returns the placements that bring the cluster closer to what is declared. It places
// instances that are on no node, or on one that is lost or can't execute them, and the next
// instance of every node that is being drained. An instance that is well stays where it is,
// even if a better node has come up or its rules have changed. Nil leases never end.
func Plan(v View, now time.Time, leases Leases) []state.Placement {
	return newPlanner(v, now, leases).plan()
}

// PlanWithReasons is [Plan] with a Why in each placement, in the words of [Explain].
func PlanWithReasons(v View, now time.Time, leases Leases) []state.Placement {
	p := newPlanner(v, now, leases)
	p.reasons = true
	return p.plan()
}

func (p *planner) plan() []state.Placement {
	if p.nothingToDo() {
		return nil
	}
	p.run()
	return p.placements
}

// NextDeadline returns the earliest time after now at which the same view could give another
// plan: when the instances of a node that is down are to be replaced. It does not know the
// ends of leases.
func NextDeadline(v View, now time.Time) (next time.Time, ok bool) {
	for n := range v.Nodes() {
		if n.Status == api.NodeDown && now.Before(n.Deadline) && (!ok || n.Deadline.Before(next)) {
			next, ok = n.Deadline, true
		}
	}
	return next, ok
}
