package route

import (
	"maps"
	"sync/atomic"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// PeerNetwork is the network of the endpoint of a [Backend] on another node; the
// endpoint's address is that node's id.
const PeerNetwork = "peer"

// suspectFor is how long a node that could not be reached gets no requests.
const suspectFor = 500 * time.Millisecond

// Peer is another node as the proxy sees it: one backend for all instances there.
type Peer struct {
	id      string
	router  *Router
	node    atomic.Pointer[api.Node]
	backend atomic.Pointer[Backend] // nil while the node is down
	suspect atomic.Int64            // until when, since the router's base
}

// Suspect notes that the node could not be reached. For a moment its instances count as down, so that
// requests wait or go elsewhere instead of trying again at once.
func (p *Peer) Suspect() { p.suspect.Store(p.router.since(p.router.now().Add(suspectFor))) }

// open returns the backend of the node; nil while the node is down or suspected to be.
func (p *Peer) open() *Backend {
	if p == nil {
		return nil
	}
	if until := p.suspect.Load(); until != 0 && p.router.since(p.router.now()) < until {
		return nil
	}
	return p.backend.Load()
}

// nearness orders the instances of one fleet: first those on this node, then those in its zone, then all
// others.
type nearness uint8

const (
	here nearness = iota
	sameZone
	elsewhere
	distances
)

func (r *Router) nearness(node string) nearness {
	if node == r.self {
		return here
	}
	own, other := r.zone.Load(), r.peer(node)
	if own == nil || other == nil || *own == "" || other.node.Load().Zone != *own {
		return elsewhere
	}
	return sameZone
}

func (r *Router) peer(id string) *Peer {
	if all := r.peers.Load(); all != nil {
		return (*all)[id]
	}
	return nil
}

// PutNode adds or changes a node. Requests for instances on another node flow while that node is up. The
// router's own node tells which zone is near.
func (r *Router) PutNode(n *api.Node) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if n.ID == r.self {
		if own := r.zone.Swap(&n.Zone); own == nil || *own != n.Zone {
			r.rebalance()
		}
		return
	}
	p := r.peer(n.ID)
	if p == nil {
		p = &Peer{id: n.ID, router: r}
		p.node.Store(n)
		r.setPeers(func(all map[string]*Peer) { all[n.ID] = p })
	}
	before := p.node.Swap(n)
	if before == n || before.Zone != n.Zone {
		r.rebalance()
	}
	if n.Reachable() && p.backend.Load() != nil && before.PeerAddress == n.PeerAddress {
		return
	}
	var next *Backend
	if n.Reachable() {
		next = newBackend(api.Endpoint{Network: PeerNetwork, Address: n.ID})
		next.Peer = p
		p.suspect.Store(0)
	}
	if old := p.backend.Swap(next); old != nil {
		old.close()
	}
}

// DeleteNode removes a node.
func (r *Router) DeleteNode(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := r.peer(id)
	if p == nil {
		return
	}
	r.setPeers(func(all map[string]*Peer) { delete(all, id) })
	if old := p.backend.Swap(nil); old != nil {
		old.close()
	}
	r.rebalance()
}

func (r *Router) setPeers(change func(map[string]*Peer)) {
	next := make(map[string]*Peer)
	if all := r.peers.Load(); all != nil {
		next = maps.Clone(*all)
	}
	change(next)
	r.peers.Store(&next)
}

// rebalance makes every service build its balancer again, because nearness has changed.
func (r *Router) rebalance() {
	for s := range r.services.Load().all() {
		s.version.Add(1)
	}
}

// owner returns the id of the node that serves an instance now: the previous one while the instance moves;
// "" while it is on none.
func owner(inst *api.Instance) string {
	if inst.Previous != nil {
		return inst.Previous.Node
	}
	return inst.Node
}

// remote returns the id of the node that serves the instance, and whether that is another one.
func (t *Target) remote(inst *api.Instance) (id string, remote bool) {
	r := t.service.router
	if r.self == "" { // the only node there is
		return "", false
	}
	id = owner(inst)
	return id, id != r.self
}

// remoteState returns the State of an instance on another node. It is Open as long as the node can be
// reached, which then decides what to do with a request.
func (t *Target) remoteState(id string) State {
	switch {
	case id == "":
		return Asleep // waking it waits for a node
	case t.service.router.peer(id).open() == nil:
		return Down
	default:
		return Open
	}
}

// pickable reports whether weighted traffic may go to the target. For an instance on another node the last
// report of that node counts.
func (t *Target) pickable(state State) bool {
	if state != Open && state != Asleep {
		return false
	}
	inst := t.instance.Load()
	if inst == nil {
		return true
	}
	if _, remote := t.remote(inst); !remote {
		return true
	}
	if inst.Observed == nil {
		return inst.ServiceRevision == 0
	}
	switch inst.Observed.State {
	case api.StatePending, api.StateStarting, api.StateStopping:
		return inst.ServiceRevision == 0 // in a rollout it may take long, or never come up
	case api.StateBackoff, api.StateUnhealthy, api.StateFailed, api.StateStopped:
		return false
	default:
		return true
	}
}

// Here reports whether this node serves the instance.
func (t *Target) Here() bool {
	inst := t.instance.Load()
	if inst == nil {
		return false
	}
	_, remote := t.remote(inst)
	return !remote
}
