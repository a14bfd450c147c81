package schedule

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// explanation collects the reasons of a plan while it is made. The planner has none for Plan, so
// that Plan and Explain run the same code.
type explanation struct {
	decisions []api.Decision
	asked     map[api.Ref]bool // instances that are explained even if they stay
	ports     map[nodePort]int // see [planner.portClash]
}

// Explain says what [Plan] would do, and why. It tells of every instance that Plan would place,
// that it can't place, or that it leaves for now although something is wrong there, and of those
// that the request is about. It plans as if the objects of the request had been put. If the
// request drains a node, it plans all moves off all draining nodes, otherwise only the next ones.
// A node that the request loses is down, and its deadline and lease have ended.
// It fails with a [api.FieldErrors], or an [api.Error] for a service or node that does not exist.
func Explain(v View, now time.Time, leases Leases, r api.PlanRequest) (api.PlanResult, error) {
	o, err := supposing(v, r)
	if err != nil {
		return api.PlanResult{}, err
	}
	p := newPlanner(o, now, lostLeases{leases, o.lost})
	p.wholeDrain = len(r.Drain) > 0
	p.why = &explanation{decisions: []api.Decision{}, asked: o.asked}
	p.run()
	slices.SortFunc(p.why.decisions, func(a, b api.Decision) int {
		return cmp.Or(strings.Compare(a.Ref.Service, b.Ref.Service), strings.Compare(a.Ref.ID, b.Ref.ID))
	})
	return api.PlanResult{Index: v.Index(), Changes: p.why.decisions}, nil
}

func (e *explanation) add(d api.Decision) { e.decisions = append(e.decisions, d) }

// explain tells of an item that gets a node, or none with "", and how that was chosen.
func (p *planner) explain(b *batch, it item, node, how string, excluded []api.Exclusion) {
	p.why.add(api.Decision{Ref: it.Ref(), From: it.Node, Node: node, Reason: p.cause(b, it) + ": " + how, Excluded: excluded})
}

// explainStay tells of an instance that stays, if something is wrong or the request is about it.
func (p *planner) explainStay(g *group, i *api.Instance, f fate, at int32) {
	if p.why == nil || f == stays && !p.why.asked[i.Ref()] {
		return
	}
	n := p.nodes[at].Node
	reason := "stays where it is"
	switch f {
	case untilDeadline:
		reason = n.Name + " is down: replaced at " + n.Deadline.UTC().Format(time.RFC3339Nano)
	case untilLease:
		reason = away(n) + ": replaced once it has provably stopped there"
	case keptThere:
		reason = n.Name + " is down: on_disconnect is keep"
	case boundThere:
		reason = p.waitsForData(i)
	case nodeLeft:
		reason = n.Name + " has left and is expected back"
	case dataThere:
		reason = "its data are on " + n.Name + ", which has left and is expected back"
	case noHandover:
		reason = api.WaitsForHandover(n)
	case pinnedThere:
		reason = n.Name + " is draining, but it is pinned there"
	case unfitThere:
		reason = cantExecute(n, i) + ", but " + map[bool]string{true: "it is pinned there", false: "it has data there"}[i.Pin != ""]
		if i.ServiceRevision != 0 {
			reason = cantExecute(n, i) + ": its rollout decides"
		}
	default:
		for _, k := range g.rules.Constraints {
			if !k.Compile()(n) {
				reason += fmt.Sprintf(", although %q does not hold there", k)
				break
			}
		}
		reason += p.portClash(g.service, i)
		for _, id := range slices.Sorted(maps.Keys(i.Unfit)) {
			if other, ok := p.byID[id]; ok {
				reason += "; " + cantExecute(p.nodes[other].Node, i)
			}
		}
	}
	p.why.add(api.Decision{Ref: i.Ref(), From: i.Node, Node: i.Node, Reason: reason, Waits: f == boundThere || f == dataThere || f == noHandover})
}

func cantExecute(n *api.Node, i *api.Instance) string {
	return n.Name + " can't execute it (" + i.Unfit[n.ID] + ")"
}

// away says what keeps a node from running its instances.
func away(n *api.Node) string {
	if n.Status == api.NodeLeft {
		return n.Name + " has left"
	}
	return n.Name + " is down"
}

// explainTurn tells of an instance that waits until others have moved.
func (p *planner) explainTurn(b *batch, it item) {
	if p.why == nil {
		return
	}
	first := "another one goes first"
	if ref, ok := p.busy[b.from]; ok {
		first = ref.String() + " is still moving"
	}
	p.explain(b, it, it.Node, "waits, "+first, nil)
}

// explainPlace tells of an instance that goes to the only node in question.
func (p *planner) explainPlace(b *batch, it item, n int32, how string) {
	if p.how = how; p.why != nil {
		p.explain(b, it, p.nodes[n].ID, how, nil)
	}
}

// explainChoice tells of an instance that goes to the best node.
func (p *planner) explainChoice(b *batch, it item, n int32) {
	if p.why == nil && !p.reasons {
		return
	}
	l, g := &p.list, b.group
	best := &l.domains[0].candidates[0]
	how := "the only node that can take it"
	if l.room > 1 {
		how = fmt.Sprintf("best of %d nodes", l.room)
		if best.affinity != 0 {
			how += fmt.Sprintf(", affinity %+d", best.affinity)
		}
		if where := p.nodes[n].place(g.level()); where != "" {
			how += fmt.Sprintf(", %d of %s %s", l.domains[0].count, g.name(), where)
		}
		how += fmt.Sprintf(", %d%% full with it", best.load/10_000)
	}
	if p.how = how; p.why != nil {
		p.explain(b, it, p.nodes[n].ID, how, p.excluded(b))
	}
}

// reasonFor returns the Why of the placement that choose has just made.
func (p *planner) reasonFor(b *batch, it item) string {
	if !p.reasons {
		return ""
	}
	return p.cause(b, it) + ": " + p.how
}

func (p *planner) explainNowhere(b *batch, it item) {
	if p.why != nil {
		p.explain(b, it, "", "no node can take it", p.excluded(b))
	}
}

// place names the domain of the node in which a group is counted; "" if it is not spread.
func (n *node) place(level int) string {
	switch level {
	case levelNode:
		return "there"
	case levelZone:
		return "in zone " + n.Zone
	case levelRegion:
		return "in region " + n.Region
	default:
		return ""
	}
}

// cause says why an instance needs a place.
func (p *planner) cause(b *batch, it item) string {
	name := it.Node
	if n, ok := p.byID[it.Node]; ok {
		name = p.nodes[n].Name
	}
	switch {
	case it.fate == unplaced && (it.Generation == 0 || it.Observed == nil && (it.DataNode != "" || it.Ending != nil)):
		return "new"
	case it.fate == unplaced:
		return "on no node"
	case it.fate == nodeGone:
		return name + " is gone"
	case it.fate == nodeDown:
		return away(p.nodes[p.byID[it.Node]].Node)
	case it.fate == unheard:
		return name + " does not follow"
	case it.fate == leavesUnfit:
		return cantExecute(p.nodes[p.byID[it.Node]].Node, it.Instance)
	case it.fate == leavesNow:
		return name + " is shutting down"
	case it.fate == leavesQuiet || it.fate == leavesFailed:
		return name + " is draining"
	case p.keepsPrevious(b, it):
		return name + " is draining, new first"
	default:
		return name + " is draining, old first"
	}
}

// excluded counts the nodes that do not take an instance of b, by reason. It counts again when the
// number of nodes left has changed, because other instances were placed.
func (p *planner) excluded(b *batch) []api.Exclusion {
	l := &p.list
	if l.built && l.excluded != nil && l.excludedRoom == l.room {
		return l.excluded
	}
	tally := map[reason]int{}
	for n := range p.nodes {
		if r := p.refusal(b, int32(n)); r.kind != none {
			tally[r]++
		}
	}
	reasons := make([]reason, 0, len(tally))
	for r := range tally {
		reasons = append(reasons, r)
	}
	slices.SortFunc(reasons, func(a, b reason) int {
		return cmp.Or(cmp.Compare(a.kind, b.kind), cmp.Compare(a.index, b.index))
	})
	list := make([]api.Exclusion, 0, len(reasons))
	for _, r := range reasons {
		list = append(list, api.Exclusion{Reason: r.text(b.group), Nodes: tally[r]})
	}
	l.excluded, l.excludedRoom = list, l.room
	return list
}

func (p *planner) waitsForData(i *api.Instance) string {
	n := p.nodes[p.byID[i.DataAt()]].Node
	if v, ok := p.view.(replicaView); ok {
		return v.WaitsFor(i, n)
	}
	return api.WaitsFor(n)
}
