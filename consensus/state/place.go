package state

import (
	"maps"

	"github.com/tenement-fleet/tenement/api"
)

// apply returns how many of the placements took effect.
func (c *Place) apply(t *txn) (any, error) {
	placed := 0
	for n := range c.Placements {
		if t.place(&c.Placements[n]) {
			placed++
		}
	}
	return placed, nil
}

func (t *txn) place(p *Placement) bool {
	have, ok := t.instances.get(p.Ref)
	if !ok || p.Generation != have.Generation+1 {
		return false
	}
	if _, ok := t.nodes.get(p.Node); !ok && p.Node != "" {
		return false
	}
	i := *have
	i.Node, i.Generation = p.Node, p.Generation
	i.Previous = previous(have, p)
	i.DataNode = t.dataNode(have)
	if have.Observed == nil && t.stateVersion >= 5 { // it may have started without a report yet
		i.Ending = unlessAt(i.DataNode, t.ending(have))
	}
	if i.DataNode == i.Node && i.Observed != nil { // without Observed only DataNode tells that it has data
		i.DataNode = ""
	}
	if n, ok := t.nodes.get(have.Node); !ok || !n.spec.Reachable() {
		i.Unfit = nil // trying once more is better than being nowhere
	}
	t.storeInstance(&i)
	return true
}

// previous returns the placement that serves an instance while p moves it.
func previous(have *api.Instance, p *Placement) *api.Previous {
	if !p.KeepPrevious || p.Node == "" {
		return nil
	}
	// If the last move has not ended yet, the node before it still serves.
	from := have.Previous
	if from == nil {
		from = &api.Previous{Node: have.Node, Generation: have.Generation}
	}
	if from.Node == "" || from.Node == p.Node {
		return nil
	}
	return from
}

// dataNode returns the node that has the data of an instance that leaves its node; "" if there
// are none. An instance that must never run twice leaves at least its process, and its next
// node has to wait for the end of that.
func (t *txn) dataNode(have *api.Instance) string {
	if have.DataNode != "" || have.Observed == nil || have.Ending != nil { // it never started on its node
		return have.DataNode
	}
	if s, ok := t.services.get(have.Service); ok && !s.spec.Persist() && s.spec.Disconnect() != api.DisconnectStop {
		return ""
	}
	return have.Node
}

// apply returns the instance as it is then, whether or not the command had an effect.
func (c *EndMove) apply(t *txn) (any, error) {
	have, ok := t.instances.get(c.Ref)
	if !ok {
		return nil, notFound("instance", c.Ref.String())
	}
	if have.Previous == nil || have.Generation != c.Generation {
		return have, nil
	}
	i := *have
	i.Previous = nil
	t.storeInstance(&i)
	return &i, nil
}

// apply returns how many of the reports took effect.
func (c *Report) apply(t *txn) (any, error) {
	if c.Anew && c.Node != "" {
		t.forgetUnfit("", c.Node)
	}
	taken := 0
	for n := range c.Reports {
		if t.report(c.Node, &c.Reports[n]) {
			taken++
		}
	}
	return taken, nil
}

func (t *txn) report(node string, r *api.Report) bool {
	have, ok := t.instances.get(r.Ref)
	if !ok || have.Node != node || node == "" || have.Generation != r.Observed.Generation {
		return false
	}
	i := *have
	if !equalObserved(have.Observed, &r.Observed) {
		seen := r.Observed
		seen.State = canonical(seen.State, api.States()...)
		seen.Desired = canonical(seen.Desired, api.DesiredStates()...)
		seen.Trouble = "" // not an observation: worked out for each answer
		i.Observed = &seen
	}
	if r.Observed.State.Serving() {
		i.Previous = nil
	}
	if r.DataHere || i.DataNode == i.Node {
		i.DataNode = ""
	}
	if i.Ending != nil && (r.DataHere || i.DataNode == "" && i.Ending.Node == i.Node) {
		i.Ending = nil
	}
	unfit := noteUnfit(&i, &r.Observed)
	if unfit || i.Observed != have.Observed || i.Previous != have.Previous || i.DataNode != have.DataNode || i.Ending != have.Ending {
		t.storeInstance(&i)
	}
	return true
}

// noteUnfit notes whether the instance's node can execute its program, as far as o tells. It
// reports whether that has changed.
func noteUnfit(i *api.Instance, o *api.Observed) bool {
	why, was := i.Unfit[i.Node]
	switch {
	case o.Unable && (!was || why != o.Reason):
		i.Unfit = maps.Clone(i.Unfit)
		if i.Unfit == nil {
			i.Unfit = map[string]string{}
		}
		i.Unfit[i.Node] = o.Reason
	case was && o.State.Serving():
		i.Unfit = without(i.Unfit, i.Node)
	default:
		return false
	}
	return true
}

func without(unfit map[string]string, node string) map[string]string {
	rest := maps.Clone(unfit)
	if delete(rest, node); len(rest) == 0 {
		return nil
	}
	return rest
}

// forgetUnfit forgets that a node, or any with "", could not execute the instances of a service,
// or of all with "".
func (t *txn) forgetUnfit(service, node string) {
	if t.unfit.len == 0 {
		return // saves the iterator's allocations on every write of a service
	}
	for i := range ofService(t.unfit, service) {
		if _, ok := i.Unfit[node]; !ok && node != "" {
			continue
		}
		next := *i
		if next.Unfit = nil; node != "" {
			next.Unfit = without(i.Unfit, node)
		}
		t.storeInstance(&next)
	}
}
