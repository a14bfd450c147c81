package schedule

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
)

// planner is one run of Plan or Explain.
type planner struct {
	view   View
	now    time.Time
	leases Leases
	// wholeDrain plans all moves off draining nodes, not just the next one of each.
	wholeDrain bool
	why        *explanation // nil unless reasons are asked for
	// reasons has each placement say why. How is why choose has taken its last node.
	reasons bool
	how     string

	nodes    []node // ordered by id
	byID     map[string]int32
	groups   map[groupKey]*group
	variants map[variantKey]*group
	classes  map[string]*class
	batches  map[batchKey]*batch
	// busy holds, by draining node, an instance that is just moving away from it.
	busy map[string]api.Ref
	// named holds, by service, the groups whose rules keep them away from it.
	named map[string][]*group
	// present counts, by service and node, the instances of the service; avoiders counts those
	// that keep away from it. Only services that matter to this plan are in them.
	present, avoiders map[string]counts
	// ports counts, by fixed port and node, the instances that reserve the port.
	ports map[int]counts

	list       shortlist
	placements []state.Placement
}

// counts are numbers of instances by node.
type counts map[int32]int32

// item is an instance that needs a place, and why it does.
type item struct {
	*api.Instance
	fate fate
}

// batch is work that asks the same of a node, so that each node is looked at once for all of it.
type batch struct {
	batchKey
	items []item
}

type batchKey struct {
	group *group
	pin   string // id of the only node
	home  string // id of the node that has its data, or still serves it
	from  string // id of the node that it leaves
	unfit string // ids of the nodes that can't execute it, unless it is lost
	rank  rank
	held  bool // desired = stopped: needs no memory and no CPU
}

func newPlanner(v View, now time.Time, leases Leases) *planner {
	p := &planner{
		view: v, now: now, leases: leases,
		byID:     map[string]int32{},
		groups:   map[groupKey]*group{},
		variants: map[variantKey]*group{},
		classes:  map[string]*class{},
		batches:  map[batchKey]*batch{},
		busy:     map[string]api.Ref{},
		named:    map[string][]*group{},
		present:  map[string]counts{},
		avoiders: map[string]counts{},
		ports:    map[int]counts{},
	}
	p.readNodes()
	return p
}

func (p *planner) run() {
	p.survey()
	if len(p.batches) == 0 {
		return
	}
	p.mergeSingles()
	p.countInstances()
	work := make([]*batch, 0, len(p.batches))
	for _, b := range p.batches {
		if !slices.IsSortedFunc(b.items, compareItems) {
			slices.SortFunc(b.items, compareItems)
		}
		work = append(work, b)
	}
	slices.SortFunc(work, compareBatches)
	moved := map[string]bool{} // draining nodes that have had their turn
	for _, b := range work {
		if b.rank < rankLive || p.wholeDrain {
			p.place(b, b.items)
		} else {
			p.placeNext(b, moved)
		}
	}
}

// placeNext moves one instance of b, unless another instance of the same draining node is
// moving. Failed instances go all at once, when nothing else is left there.
func (p *planner) placeNext(b *batch, moved map[string]bool) {
	rest := b.items
	if _, ok := p.busy[b.from]; !ok && !moved[b.from] {
		if b.rank == rankFailed {
			p.place(b, b.items)
			return
		}
		for len(rest) > 0 && !moved[b.from] {
			moved[b.from] = p.place(b, rest[:1]) > 0
			rest = rest[1:]
			if p.why == nil && b.home == "" {
				break // the others can't go anywhere either
			}
		}
	}
	for _, it := range rest {
		p.explainTurn(b, it)
	}
}

func compareItems(a, b item) int {
	return cmp.Or(strings.Compare(a.Service, b.Service), strings.Compare(a.ID, b.ID))
}

// compareBatches puts the most urgent batch first, then the one with the least choice: pinned,
// at home somewhere, largest.
func compareBatches(a, b *batch) int {
	return cmp.Or(
		cmp.Compare(a.rank, b.rank),
		strings.Compare(a.from, b.from),
		compareBool(b.pin != "", a.pin != ""),
		compareBool(b.home != "", a.home != ""),
		compareBool(a.held, b.held),
		b.group.need.compare(a.group.need),
		compareGroups(a.group, b.group),
		strings.Compare(a.pin, b.pin),
		strings.Compare(a.home, b.home),
		strings.Compare(a.unfit, b.unfit),
	)
}

// compareBool puts false before true.
func compareBool(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	default:
		return 1
	}
}

// place gives each of the items, which are of b, a node if one can take it. It returns how many
// got one.
func (p *planner) place(b *batch, items []item) int {
	before := len(p.placements)
	for _, it := range items {
		p.countOnDrained(b, it, -1) // leaving instances don't count for spreading
	}
	p.list.reset()
	for _, it := range items {
		if n, ok := p.choose(b, it); ok {
			p.commit(b, it, n)
			p.list.chosen(p, b, n)
		} else {
			p.countOnDrained(b, it, 1)
			p.explainNowhere(b, it)
		}
	}
	return len(p.placements) - before
}

// countOnDrained adds d to the counts of the draining node that an item of b is on.
func (p *planner) countOnDrained(b *batch, it item, d int32) {
	if n, ok := p.byID[it.Node]; ok && b.from != "" {
		b.group.count(n, d)
	}
}

// choose returns the node for an item of b.
func (p *planner) choose(b *batch, it item) (int32, bool) {
	if b.pin != "" {
		n, ok := p.byID[b.pin]
		ok = ok && p.accepts(b, it, n)
		if ok {
			p.explainPlace(b, it, n, "it is pinned there")
		}
		return n, ok
	}
	if n, ok := p.byID[b.home]; ok && !p.list.built && p.accepts(b, it, n) {
		how := "it still serves there"
		if p.replicaAt(it.Instance) != "" {
			how = "its replica is there"
		} else if it.DataNode != "" {
			how = "its data are there"
		}
		p.explainPlace(b, it, n, how)
		return n, true
	}
	n, ok := p.list.best(p, b)
	if ok {
		p.explainChoice(b, it, n)
	}
	return n, ok
}

// accepts reports whether the node that an item is pinned to, or at home on, can take it. What
// the item takes up there already does not count.
func (p *planner) accepts(b *batch, it item, n int32) bool {
	if b.home == p.nodes[n].ID {
		p.takeElsewhere(b.group, it.Instance, -1)
		defer p.takeElsewhere(b.group, it.Instance, 1)
	}
	return p.refusal(b, n).kind == none
}

// commit puts an item of b on node n.
func (p *planner) commit(b *batch, it item, n int32) {
	p.nodes[n].take(b.need(), b.group.load, 1)
	b.group.count(n, 1)
	if b.home == p.nodes[n].ID {
		p.takeElsewhere(b.group, it.Instance, -1)
	}
	p.placements = append(p.placements, state.Placement{
		Ref:          it.Ref(),
		Node:         p.nodes[n].ID,
		Generation:   it.Generation + 1,
		KeepPrevious: p.keepsPrevious(b, it),
		Why:          p.reasonFor(b, it),
	})
}

// keepsPrevious reports whether an item goes on where it is until its new node serves it: new
// first. An instance that keeps data, or must never run twice, ends on its old node first.
func (p *planner) keepsPrevious(b *batch, it item) bool {
	s := b.group.service
	if s.Persist() || s.Disconnect() == api.DisconnectStop {
		return false
	}
	if it.Previous != nil { // it was on its way, and never served where it is now
		n, ok := p.byID[it.Previous.Node]
		return ok && p.nodes[n].Reachable()
	}
	return b.rank == rankNow || b.rank == rankLive
}
