package consensus

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// patienceForLeader is how long after the leader was lost requests still wait for the
// next one: an election takes 2 to 3 s. From then on they are refused at once.
const patienceForLeader = 5 * time.Second

// leaders is what this node has seen of leaders.
type leaders struct {
	now  func() time.Time
	self string // this node

	mu      sync.Mutex
	id      string        // of the last leader that was not this node
	contact time.Time     // when that one was last heard of, once it is lost
	lost    time.Time     // when the last leader was lost, or the node began; zero while there is one
	leads   bool          // this node is the last leader
	known   bool          // there has been a leader since the node began
	changed chan struct{} // closed and replaced by every change
}

func newLeaders(self string, now func() time.Time) *leaders {
	return &leaders{self: self, now: now, lost: now(), changed: make(chan struct{})}
}

// observe is Raft's observer. It is called by Raft's own goroutines and must not wait.
func (l *leaders) observe(o *raft.Observation) bool {
	if leader, ok := o.Data.(raft.LeaderObservation); ok {
		l.set(string(leader.LeaderID), o.Raft.LastContact())
	}
	return false
}

// set notes who leads, or with "" that the last leader was lost.
func (l *leaders) set(id string, contact time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if id != "" && id != l.self {
		l.id = id
	}
	switch {
	case id != "":
		l.lost, l.leads, l.known = time.Time{}, id == l.self, true
	case l.lost.IsZero():
		l.lost, l.contact = l.now(), contact
	}
	close(l.changed)
	l.changed = make(chan struct{})
}

// state returns a channel that the next change closes, and how much longer it is worth
// waiting for a leader: 0 when the last was lost too long ago.
func (l *leaders) state() (changed <-chan struct{}, wait time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.lost.IsZero() {
		return l.changed, patienceForLeader
	}
	return l.changed, max(0, patienceForLeader-l.now().Sub(l.lost))
}

// PreviousLeader returns the id of the last leader other than this node and when it was
// last heard of; "" if this node knew none since it started.
func (n *Node) PreviousLeader() (id string, contact time.Time) {
	n.leaders.mu.Lock()
	defer n.leaders.mu.Unlock()
	return n.leaders.id, n.leaders.contact
}

// Stale reports whether this node has lost the leader, and from when its state is; the zero time if
// it has known no leader since it started.
func (n *Node) Stale() (asOf time.Time, stale bool) {
	if _, _, ok := n.Leader(); ok {
		return time.Time{}, false
	}
	l := n.leaders
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.lost.IsZero():
		return l.now(), true // Raft is just noticing the loss
	case !l.known:
		return time.Time{}, true
	case l.leads || l.contact.IsZero():
		return l.lost, true
	default:
		return l.contact, true
	}
}

// Leader returns the id and peer address of the leader, as far as this node knows.
func (n *Node) Leader() (id, address string, ok bool) {
	a, i := n.raft.LeaderWithID()
	return string(i), string(a), i != ""
}

// LeaderChanged returns a channel that is closed when this node next gains or loses a leader.
func (n *Node) LeaderChanged() <-chan struct{} {
	changed, _ := n.leaders.state()
	return changed
}

// Term returns Raft's current term, which grows with every election.
func (n *Node) Term() uint64 { return n.raft.CurrentTerm() }

// atLeader calls local if this node leads, and otherwise remote with the leader's id. As long as the
// error says that the call had certainly no effect, see [neverHappened], it tries again at the next
// leader. It gives up after patienceForLeader, and at once when there has been no leader for as long.
func atLeader[T any](ctx context.Context, n *Node, local func() (T, error), remote func(leader string) (T, error)) (T, error) {
	if n.IsLeader() {
		if out, err := local(); err == nil || !neverHappened(err) {
			return out, err
		}
	}
	giveUp := time.NewTimer(patienceForLeader)
	defer giveUp.Stop()
	for {
		leaderChanged, wait := n.leaders.state()
		_, leadingChanged := n.Leadership()
		var out T
		var err error = errNoLeader
		tried := true
		if n.IsLeader() {
			out, err = local()
		} else if id, _, ok := n.Leader(); ok && id != n.id.ID {
			out, err = remote(id)
		} else {
			tried = false // there is no leader, or it is this node, which is about to be ready
		}
		err = Unavailable(err)
		switch {
		case err == nil || !neverHappened(err):
			return out, err
		case n.latch.Err() != nil:
			return out, stopped(n.latch.Err())
		case !tried && wait == 0:
			return out, err
		}
		// A leader that says it is none has not told us the next: ask again soon.
		again := time.NewTimer(leaderPause)
		if !tried {
			again.Reset(wait)
		}
		select {
		case <-leaderChanged:
		case <-leadingChanged:
		case <-again.C:
		case <-giveUp.C:
			return out, err
		case <-ctx.Done():
			return out, err
		case <-n.closing:
			return out, errClosing
		case <-n.latch.Done():
			return out, stopped(n.latch.Err())
		}
		again.Stop()
	}
}

const leaderPause = 50 * time.Millisecond

// LastContact returns when this node last heard from a leader; now, if it leads.
func (n *Node) LastContact() time.Time {
	if n.IsLeader() {
		return n.cfg.Now()
	}
	return n.raft.LastContact()
}
