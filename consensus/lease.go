package consensus

import (
	"context"
	"time"
)

// leaseMargin is the part of a lease by which the leader waits longer: clocks run at different
// speeds.
const leaseMargin = 10

// GrantLease lets a node keep its single-writer instances for the time that both sides
// have agreed on, counted by the node from before it asked. The leader proves, after it
// was asked, that it still leads: so no other leader counts from an earlier time.
func (n *Node) GrantLease(ctx context.Context, node string) error {
	term := n.leadsIn()
	if term == 0 {
		return errNotLeader
	}
	// The node counts from before it asked, which was before this. And the lease is noted first:
	// when the answer is lost on its way the node may have the lease or not.
	n.lead.noteLease(node, n.cfg.Now())
	return n.stillLeads(ctx, term)
}

func (l *leadership) noteLease(node string, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now.After(l.leases[node]) {
		l.leases[node] = now
	}
}

// LeaseEnded reports whether a lease that the node may have from any leader has ended at
// the given time. Only the leader knows. Leases are not replicated: a new leader counts from the
// begin of its term, for its predecessor can't have granted one later.
func (n *Node) LeaseEnded(node string, now time.Time) bool {
	if !n.IsLeader() {
		return false
	}
	n.lead.mu.Lock()
	defer n.lead.mu.Unlock()
	last := n.lead.began
	if granted := n.lead.leases[node]; granted.After(last) {
		last = granted
	}
	return !now.Before(last.Add(n.cfg.LeaseTTL + n.cfg.LeaseTTL/leaseMargin))
}
