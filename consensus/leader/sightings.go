package leader

import (
	"iter"
	"slices"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/schedule"
	"github.com/tenement-fleet/tenement/consensus/state"
)

// sightings say, by node, when this leader first saw in the state, in this term, that the node is
// down.
//
// What the state says may be old: it is from before this leader's term, or a leader without
// followers wrote it into the log, and it was committed when they were back. So this leader probes
// the node again before it replaces the instances, for the same time that lay between the verdict
// and the deadline.
type sightings map[string]sighting

type sighting struct {
	since time.Time // the node's StatusSince, which tells one outage from the next
	at    time.Time // by the leader's own clock
}

// patientView is a view with two changes. The deadlines of nodes that are down count from their
// sighting, and nodes whose machines are about to be off are [schedule.ShuttingDown].
type patientView struct {
	*state.View
	deadlines    map[string]time.Time
	shuttingDown []string
}

// look notes which nodes are down in v. now is the time of deadlines, at that of the leader's own
// clock.
func (s sightings) look(v *state.View, now, at time.Time) patientView {
	p := patientView{View: v}
	for n := range v.Nodes() {
		if n.Status != api.NodeDown {
			delete(s, n.ID)
			continue
		}
		seen, ok := s[n.ID]
		if !ok || !seen.since.Equal(n.StatusSince) {
			seen = sighting{since: n.StatusSince, at: at}
			s[n.ID] = seen
		}
		if p.deadlines == nil {
			p.deadlines = make(map[string]time.Time)
		}
		due := max(0, n.Deadline.Sub(n.StatusSince)) // there may be no deadline
		p.deadlines[n.ID] = now.Add(due - at.Sub(seen.at))
	}
	return p
}

// Nodes implements [schedule.View].
func (p patientView) Nodes() iter.Seq[*api.Node] {
	if len(p.deadlines) == 0 && len(p.shuttingDown) == 0 {
		return p.View.Nodes()
	}
	return func(yield func(*api.Node) bool) {
		for n := range p.View.Nodes() {
			if d, ok := p.deadlines[n.ID]; ok {
				down := *n
				down.Deadline = d
				n = &down
			}
			if slices.Contains(p.shuttingDown, n.ID) {
				leaves := *n
				leaves.Eligibility = schedule.ShuttingDown
				n = &leaves
			}
			if !yield(n) {
				return
			}
		}
	}
}
