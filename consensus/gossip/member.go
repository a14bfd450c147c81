package gossip

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/memberlist"
)

// State is what this node believes of another.
type State string

// The states.
const (
	StateAlive   State = "alive"
	StateSuspect State = "suspect" // does not answer, and may still object
	StateDead    State = "dead"    // did not answer for longer than that
	StateLeft    State = "left"    // said that it leaves
)

func stateOf(s memberlist.NodeStateType) State {
	switch s {
	case memberlist.StateAlive:
		return StateAlive
	case memberlist.StateSuspect:
		return StateSuspect
	case memberlist.StateLeft:
		return StateLeft
	default:
		return StateDead
	}
}

// Gone reports whether the node is no member any more.
func (s State) Gone() bool { return s == StateDead || s == StateLeft }

// Member is one node as this node sees it.
type Member struct {
	ID   string
	Meta // zero if it cannot be read
	Self bool
	// GossipAddr is the address at which the node was last reached.
	GossipAddr netip.AddrPort
	State      State
	// Since is when this node learned of State, by its own clock.
	Since time.Time
	// Reason says why the state is not alive, and what else an operator should look at.
	Reason string
}

// maxGone bounds how many nodes are remembered that are gone; the oldest are forgotten.
const maxGone = 256

// record is what this node knows of a node.
type record struct {
	id      string
	addr    netip.AddrPort
	rawMeta string
	meta    Meta // zero if rawMeta cannot be read
	metaErr error
	state   State
	since   time.Time // of state
	moved   time.Time // since when it is at addr
	// claim is another address that claims the same id; zero: none.
	claim               netip.AddrPort
	claimFirst, claimAt time.Time
	probes              evidence
}

// table is every node known.
type table map[string]*record

// merge takes over the nodes read from memberlist's table and returns the records whose
// state has changed, and whether anything has.
func (t table) merge(nodes []memberlist.Node, now time.Time) (turned []*record, changed bool) {
	seen := make(map[string]bool, len(nodes))
	turn := func(r *record, s State) {
		r.state, r.since = s, now
		turned = append(turned, r)
	}
	for i := range nodes {
		n := &nodes[i]
		seen[n.Name] = true
		r := t[n.Name]
		if r == nil {
			r = &record{id: n.Name}
			t[n.Name] = r
		}
		addr, meta := addrPort(n.Addr, n.Port), string(n.Meta)
		if addr != r.addr {
			r.moved, r.claim = now, netip.AddrPort{}
		}
		if addr != r.addr || meta != r.rawMeta {
			r.addr, r.rawMeta, changed = addr, meta, true
			r.meta, r.metaErr = decodeMeta(n.Meta, addr.Addr().String())
		}
		if s := stateOf(n.State); s != r.state {
			if s == StateAlive && r.state.Gone() {
				r.moved = now // it may have been away and another at its address
			}
			turn(r, s)
		}
	}
	for id, r := range t {
		// memberlist forgets only nodes that are gone.
		if !seen[id] && !r.state.Gone() {
			turn(r, StateDead)
		}
	}
	t.prune(seen)
	return turned, changed || len(turned) > 0
}

// prune forgets the nodes that are gone longest.
func (t table) prune(seen map[string]bool) {
	var gone []*record
	for id, r := range t {
		if !seen[id] && r.state.Gone() {
			gone = append(gone, r)
		}
	}
	slices.SortFunc(gone, func(a, b *record) int { return a.since.Compare(b.since) })
	for _, r := range gone[:max(0, len(gone)-maxGone)] {
		delete(t, r.id)
	}
}

// successor returns the node that has r's address now, if another one does: the last to
// come there.
func (t table) successor(r *record) *record {
	for _, o := range t {
		if o == r || o.addr != r.addr || o.state != StateAlive {
			continue
		}
		if o.moved.After(r.moved) || o.moved.Equal(r.moved) && r.state != StateAlive {
			return o
		}
	}
	return nil
}

// namesakes returns the ids of the other members with r's human name, in order.
func (t table) namesakes(r *record) (ids []string) {
	if r.meta.Name == "" || r.state.Gone() {
		return nil
	}
	for _, o := range t {
		if o != r && o.meta.Name == r.meta.Name && !o.state.Gone() {
			ids = append(ids, o.id)
		}
	}
	slices.Sort(ids)
	return ids
}

// explain says why r is in its state and what is wrong with it; empty: all is well.
func (t table) explain(r *record, self string, now time.Time, claimTime time.Duration) string {
	var reasons []string
	add := func(format string, args ...any) { reasons = append(reasons, fmt.Sprintf(format, args...)) }
	successor := t.successor(r)
	switch r.state {
	case StateSuspect, StateDead:
		if successor == nil {
			add("%s", r.probes.why(now))
		}
	case StateLeft:
		add("it said that it leaves")
	case StateAlive:
		if r.id != self && r.probes.tcpOnly() {
			add("answers over TCP but not over UDP since %s: is UDP blocked?", r.probes.silent.UTC().Format(time.RFC3339))
		}
	}
	if successor != nil {
		add("its address belongs to node %s now", successor.id)
	}
	if same := t.namesakes(r); len(same) > 0 {
		add("also the name of %s", strings.Join(same, ", "))
	}
	if r.metaErr != nil {
		add("%v", r.metaErr)
	}
	if r.claim.IsValid() && now.Sub(r.claimAt) < claimTime {
		add("also claimed at %s since %s", r.claim, r.claimFirst.UTC().Format(time.RFC3339))
	}
	return strings.Join(reasons, "; ")
}
