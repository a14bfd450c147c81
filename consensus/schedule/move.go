package schedule

import (
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
)

// Move returns the placement that moves one instance as a drain would: to the node with the id to, or
// with "" to the best other node. Its errors have CodeConflict.
func Move(v View, i *api.Instance, to string) (state.Placement, error) {
	refuse := func(why string) (state.Placement, error) {
		return state.Placement{}, api.Errorf(api.CodeConflict, "move %s: %s", i.Ref(), why)
	}
	p := newPlanner(&supposed{View: v, draining: map[string]bool{i.Node: true}}, time.Time{}, nil)
	if why := p.immovable(i); why != "" {
		return refuse(why)
	}
	p.survey()
	clear(p.batches)
	it := item{i, fateOnDraining(i)}
	p.queue(p.groupOf(i, nil), it)
	p.countInstances()
	for _, b := range p.batches { // there is one
		if to == "" {
			p.place(b, b.items)
		} else if n, ok := p.byID[to]; !ok {
			return refuse("there is no node " + to)
		} else if r := p.refusal(b, n); r.kind != none {
			return refuse(p.nodes[n].Name + " can't take it (" + r.text(b.group) + "): choose another node")
		} else {
			p.commit(b, it, n)
		}
	}
	if len(p.placements) == 0 {
		return refuse("no other node can take it: name a node to learn why")
	}
	return p.placements[0], nil
}

// immovable says why an instance can't leave its node now; "" if it can.
func (p *planner) immovable(i *api.Instance) string {
	at, placed := p.byID[i.Node]
	switch s, known := p.view.Service(i.Service); {
	case !placed || !known:
		return "it is on no node: 'ten plan' says why"
	case !p.nodes[at].Reachable():
		return away(p.nodes[at].Node) + ": start that node again first"
	case i.Pin != "":
		return "it is pinned to a node: remove the pin first"
	case i.Previous != nil || i.DataAt() != i.Node:
		return "it is still moving: try again when it has arrived"
	case p.nodes[at].Behind != "" && NeedsHandover(s, i):
		return "it stays, because " + p.nodes[at].Name + " is behind and can't hand it over: " + p.nodes[at].Behind
	}
	return ""
}
