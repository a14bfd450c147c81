package schedule

import (
	"maps"
	"slices"
	"strings"

	"github.com/tenement-fleet/tenement/api"
)

// fate is what a plan does with an instance, and why.
type fate uint8

const (
	stays fate = iota

	// To be placed at once.
	unplaced
	nodeGone
	nodeDown
	unheard // its node does not follow the cluster, and has never reported it

	// On a node whose machine is about to be off, to be moved.
	leavesNow

	// On a draining node, to be moved.
	leavesQuiet
	leavesLive
	leavesFailed

	// On a node that can't execute it, to be moved.
	leavesUnfit

	// To stay for now, although something is wrong.
	untilDeadline
	untilLease
	keptThere
	boundThere
	nodeLeft
	dataThere
	noHandover // it is to leave a node that is behind
	pinnedThere
	unfitThere
)

func (f fate) lost() bool { return f == unplaced || f == nodeGone || f == nodeDown || f == unheard }
func (f fate) leaves() bool {
	return f == leavesNow || f == leavesQuiet || f == leavesLive || f == leavesFailed || f == leavesUnfit
}

// rank orders the work: instances that nobody serves come before those that merely move.
type rank uint8

const (
	rankLost   rank = iota // on no node, or on one that is lost
	rankNow                // on a node whose machine is about to be off
	rankQuiet              // leaves its node, but serves nobody: need not wait
	rankLive               // on a draining node: one at a time
	rankFailed             // on a draining node, and failed: last
)

func (f fate) rank() rank {
	switch f {
	case leavesNow:
		return rankNow
	case leavesQuiet, leavesUnfit:
		return rankQuiet
	case leavesLive:
		return rankLive
	case leavesFailed:
		return rankFailed
	default:
		return rankLost
	}
}

// fateOf returns the fate of an instance of s, and the node that it is on or waits for, if there
// is one.
func (p *planner) fateOf(s *api.Service, i *api.Instance) (f fate, at int32) {
	at, ok := p.byID[i.Node]
	if !ok {
		if data, ok := p.byID[i.DataNode]; ok && !p.nodes[data].Reachable() && i.BoundToData(s) && p.replicaAt(i) == "" {
			return boundThere, data
		}
		if i.Node == "" {
			return unplaced, 0
		}
		return nodeGone, 0
	}
	n := &p.nodes[at]
	switch n.shut.kind {
	case left:
		return p.fateOnLeft(s, i, n.Node), at
	case down:
		return p.fateOnDown(s, i, n.Node), at
	case shuttingDown:
		return unlessHeld(fateOnShutdown(s, i), s, i, n.Node), at
	case draining:
		return unlessHeld(fateOnDraining(i), s, i, n.Node), at
	case behind:
		return fateOnBehind(s, i), at
	default:
		return fateWhereItIs(s, i), at
	}
}

// fateWhereItIs returns the fate of an instance on a node that is well. An instance that can't be
// executed there moves, with two exceptions. One that has run and stored data would carry them
// from node to node, perhaps for nothing. And the failure of one that tries a new revision for
// others shows that theirs may fail too.
func fateWhereItIs(s *api.Service, i *api.Instance) fate {
	_, unfit := i.Unfit[i.Node]
	switch {
	case !unfit || i.Desired == api.DesiredStopped:
		return stays
	case i.Pin != "" || i.ServiceRevision != 0 || i.HasData(s) && i.Observed != nil && i.Observed.ExitCode != nil:
		return unfitThere
	default:
		return leavesUnfit
	}
}

func (p *planner) fateOnDown(s *api.Service, i *api.Instance, n *api.Node) fate {
	switch {
	case s.Disconnect() == api.DisconnectKeep:
		return keptThere
	case p.isBound(s, i):
		return boundThere
	case p.now.Before(n.Deadline):
		return untilDeadline
	case s.Disconnect() == api.DisconnectStop && (p.leases == nil || !p.leases.Ended(n.ID, p.now)):
		return untilLease
	default:
		return nodeDown
	}
}

// fateOnBehind returns the fate of an instance on a node that does not follow the cluster. What the
// node has ever reported stays there. The rest moves, except what must never run twice: the node
// may still start it later.
func fateOnBehind(s *api.Service, i *api.Instance) fate {
	heard := i.Observed != nil && i.Observed.Generation == i.Generation
	hasData := i.DataAt() == i.Node && i.HasData(s)
	if heard || hasData || i.Pin == i.Node || i.Desired != api.DesiredRunning || s.Disconnect() == api.DisconnectStop {
		return stays
	}
	return unheard
}

// NeedsHandover reports whether an instance can start elsewhere only after its node has learned of the
// move. That node has to end the program and send the data, or say that there are none.
func NeedsHandover(s *api.Service, i *api.Instance) bool {
	return (s.Persist() || s.Disconnect() == api.DisconnectStop) && fateOnBehind(s, i) != unheard
}

// unlessHeld returns f, unless that takes an instance from a node that can't hand it over.
func unlessHeld(f fate, s *api.Service, i *api.Instance, n *api.Node) fate {
	if f.leaves() && n.Behind != "" && NeedsHandover(s, i) {
		return noHandover
	}
	return f
}

// isBound reports whether an instance whose node is down has to wait for the node with its data,
// which may be another one.
func (p *planner) isBound(s *api.Service, i *api.Instance) bool {
	at, ok := p.byID[i.DataAt()]
	return ok && !p.nodes[at].Reachable() && i.BoundToData(s) && p.replicaAt(i) == ""
}

// replicaView is a [View] that knows replicas, as a *state.View does.
type replicaView interface {
	ReplicaAt(*api.Instance) string
	WaitsFor(*api.Instance, *api.Node) string
}

// replicaAt returns a node with a replica of an instance whose data are on a lost node; "" for none.
func (p *planner) replicaAt(i *api.Instance) string {
	v, ok := p.view.(replicaView)
	if at, member := p.byID[i.DataAt()]; !ok || member && p.nodes[at].Status != api.NodeDown {
		return ""
	}
	return v.ReplicaAt(i)
}

// fateOnLeft returns the fate of an instance on a node that has left. It waits for the node, unless
// somebody drains that: then the instances without data leave it.
func (p *planner) fateOnLeft(s *api.Service, i *api.Instance, n *api.Node) fate {
	switch {
	case n.Eligibility != api.EligibilityDraining:
		return nodeLeft
	case i.Pin == i.Node:
		return pinnedThere
	case i.HasData(s):
		return dataThere
	case s.Disconnect() == api.DisconnectStop && (p.leases == nil || !p.leases.Ended(n.ID, p.now)):
		return untilLease
	default:
		return nodeDown
	}
}

// fateOnShutdown returns the fate of an instance on a node whose machine is about to be off. Awake
// instances move. The rest comes back with the node, or is replaced when that is down.
func fateOnShutdown(s *api.Service, i *api.Instance) fate {
	seen := i.State()
	switch {
	case i.Pin == i.Node, s.Disconnect() == api.DisconnectKeep:
		return stays
	case seen.Live(), seen == api.StatePending && i.Desired == api.DesiredRunning:
		return leavesNow
	default:
		return stays
	}
}

func fateOnDraining(i *api.Instance) fate {
	switch {
	case i.Pin == i.Node:
		return pinnedThere
	case i.Desired != api.DesiredRunning:
		return leavesQuiet
	case i.Observed == nil:
		return leavesLive
	}
	switch i.Observed.State {
	case api.StateAsleep, api.StateStopped:
		return leavesQuiet
	case api.StateFailed:
		return leavesFailed
	default:
		return leavesLive
	}
}

// arriving reports whether the next move has to wait for an instance that was moved: until it has
// been seen serving, unless it did not serve before either.
func arriving(i *api.Instance) bool {
	if i.Desired != api.DesiredRunning {
		return false
	}
	if i.Observed == nil {
		return true
	}
	now := i.Observed.Generation == i.Generation
	switch s := i.Observed.State; {
	case s == api.StateAsleep || s == api.StateStopped:
		return false
	case s == api.StateFailed:
		return now
	case s.Serving():
		return !now
	default:
		return true
	}
}

// nothingToDo reports whether there is nothing to plan. It looks only at the nodes and instances
// for which there could be something.
func (p *planner) nothingToDo() bool {
	for i := range p.view.InstancesOn("") {
		if s, ok := p.view.Service(i.Service); ok {
			if f, _ := p.fateOf(s, i); f.lost() {
				return false
			}
		}
	}
	for i := range p.view.Unfit() {
		if s, ok := p.view.Service(i.Service); ok && fateWhereItIs(s, i) == leavesUnfit && p.untried(i) {
			return false
		}
	}
	for _, n := range p.nodes {
		if n.shut.kind == none || n.shut.kind == cordoned {
			continue
		}
		for i := range p.view.InstancesOn(n.ID) {
			s, ok := p.view.Service(i.Service)
			if !ok {
				continue
			}
			if f, _ := p.fateOf(s, i); f.lost() || f.leaves() {
				return false
			}
		}
	}
	return true
}

// untried reports whether there is a node that may be able to execute an instance.
func (p *planner) untried(i *api.Instance) bool {
	return slices.ContainsFunc(p.nodes, func(n node) bool {
		_, unfit := i.Unfit[n.ID]
		return n.shut.kind == none && !unfit
	})
}

// survey looks at every instance once: it adds up what they take, and queues those that need a
// place.
func (p *planner) survey() {
	var g *group
	for i := range p.view.Instances("") {
		if g = p.groupOf(i, g); g == nil {
			continue
		}
		g.whole.total++
		p.noteMove(i)
		f, at := p.fateOf(g.service, i)
		if !f.lost() {
			p.nodes[at].take(g.needFor(i.Desired == api.DesiredStopped), g.load, 1)
		}
		if i.Previous != nil || i.DataNode != "" {
			p.takeElsewhere(g, i, 1)
		}
		if f.lost() || f.leaves() {
			p.queue(g, item{i, f})
		} else {
			p.explainStay(g, i, f, at)
		}
	}
}

func (p *planner) queue(g *group, it item) {
	key := batchKey{group: g, pin: it.Pin, rank: it.fate.rank(), held: it.Desired == api.DesiredStopped}
	if it.fate.leaves() {
		key.from, key.unfit = it.Node, idList(it.Unfit)
	}
	switch holder := p.replicaAt(it.Instance); {
	case holder != "":
		key.home = holder
	case it.DataNode != "":
		key.home = it.DataNode
	case it.Previous != nil:
		key.home = it.Previous.Node
	}
	b, ok := p.batches[key]
	if !ok {
		b = &batch{batchKey: key}
		p.batches[key] = b
	}
	b.items = append(b.items, it)
}

// idList makes a text of node ids in which each, between spaces, can be looked for.
func idList(unfit map[string]string) string {
	if len(unfit) == 0 {
		return ""
	}
	return " " + strings.Join(slices.Sorted(maps.Keys(unfit)), " ") + " "
}

// noteMove notes the node that an instance is moving away from.
func (p *planner) noteMove(i *api.Instance) {
	switch {
	case i.Previous != nil:
		p.setBusy(i.Previous.Node, i)
	case i.DataNode != "" && i.DataNode != i.Node && arriving(i):
		p.setBusy(i.DataNode, i)
	}
}

// setBusy keeps the first instance by name, so that explanations do not depend on the order.
func (p *planner) setBusy(node string, i *api.Instance) {
	ref, ok := p.busy[node]
	if !ok || i.Service < ref.Service || i.Service == ref.Service && i.ID < ref.ID {
		p.busy[node] = i.Ref()
	}
}

// takeElsewhere adds what i takes up on nodes other than its own, or removes it if sign is -1:
// everything where it still serves, and its storage where its data are.
func (p *planner) takeElsewhere(g *group, i *api.Instance, sign int64) {
	if i.Previous != nil && i.Previous.Node != i.Node {
		if n, ok := p.byID[i.Previous.Node]; ok {
			p.nodes[n].take(g.needFor(i.Desired == api.DesiredStopped), g.load, sign)
			if g.counted != nil {
				g.count(n, int32(sign))
			}
		}
	}
	if i.DataNode == "" || i.DataNode == i.Node || i.Previous != nil && i.Previous.Node == i.DataNode {
		return
	}
	if n, ok := p.byID[i.DataNode]; ok {
		p.nodes[n].take(amounts{storage: g.need.storage}, load{}, sign)
	}
}
