package node

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/internal/within"
	"github.com/tenement-fleet/tenement/server/peering"
)

// member implements peering.Node: this node as the other nodes call it.
type member struct {
	*Node
	peering.Leader
}

// Knows implements peering.Node. Raft knows a new member before the state does. The state knows a
// moving member that Raft has dropped.
func (m member) Knows(id string) bool {
	if _, ok := m.consensus.View().Node(id); ok {
		return true
	}
	return m.isMember(id)
}

// isMember reports whether Raft knows a node.
func (n *Node) isMember(id string) bool {
	return slices.ContainsFunc(n.consensus.Members(), func(r consensus.Member) bool { return r.ID == id })
}

// Ping implements peering.Node.
func (m member) Ping() peering.Pong {
	id, _, _ := m.consensus.Leader()
	return peering.Pong{
		NodeID: m.consensus.ID(), Term: m.consensus.Term(), Index: m.consensus.Index(), Leader: id, Leaving: m.leaving.Load(),
		DiskFull: m.consensus.DiskFull(), Time: m.now(),
	}
}

// Leave implements peering.Node.
func (m member) Leave(ctx context.Context, id string) error {
	n, ok := m.consensus.View().Node(id)
	if !ok {
		return api.Errorf(api.CodeNotFound, "leave: node %s is not known", id)
	}
	return m.consensus.SetNodeStatus(ctx, state.NodeStatus{
		ID: id, Status: api.NodeLeft, Reason: "was stopped, and is expected back", At: m.now().UTC(), Since: n.StatusSince,
	})
}

// Authorize implements peering.Node.
func (m member) Authorize(from string, actor consensus.Actor) error {
	return m.consensus.AuthorizeActor(from, actor)
}

// RemoveMember implements peering.Node.
func (m member) RemoveMember(ctx context.Context, id string, force bool) error {
	address, known := m.addressOf(id)
	if err := m.consensus.RemoveMember(asNode(ctx, m.consensus), id, force); err != nil {
		return err
	}
	if known { // the state has forgotten the address
		m.peers.SetHints([]api.Node{{ID: id, PeerAddress: address}})
		if err := within.Limit(ctx, removedWait, func(ctx context.Context) error { return m.tellRemoved(ctx, id) }); err != nil {
			m.log.Info("the removed node does not hear of it, which is no harm if it is gone", "node", id, "error", err)
		}
		m.peers.Port.Disconnect(id)
	}
	return nil
}

// tellRemoved tells a node of its removal. It tries again while that node believes in another leader.
func (m member) tellRemoved(ctx context.Context, id string) error {
	for {
		_, err := peering.TellRemoved.Send(ctx, m.peers.Client.To(id), peering.Empty{})
		if api.CodeOf(err) != api.CodeUnavailable {
			return err
		}
		if !within.Pause(ctx, removedPause) {
			return err
		}
	}
}

const removedPause = 100 * time.Millisecond

// Removed implements peering.Node. Only a leader removes nodes, so this node believes no other sender
// while it knows the leader.
func (m member) Removed(from string) error {
	leader, _, ok := m.consensus.Leader()
	if ok && leader != from {
		return &api.Error{
			Code: api.CodeUnavailable, RetryAfter: api.Seconds(1),
			Message: fmt.Sprintf("remove this node: node %s does not lead, as far as this one knows: node %s does", from, leader),
		}
	}
	m.end(errRemoved)
	return nil
}

// LeaseEnded implements peering.Node. A deposed leader does not know its successor's leases, so the
// leader verifies its leadership after the check.
func (m member) LeaseEnded(ctx context.Context, id string) (bool, error) {
	ended := m.consensus.LeaseEnded(id, m.now())
	_, err := m.consensus.VerifiedIndex(ctx)
	return ended && err == nil, err
}

// leaseEnded asks the leader whether a node's lease has certainly ended.
func (n *Node) leaseEnded(ctx context.Context, id string) (ended bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, leaseAsk)
	defer cancel()
	return peering.LeaseEnded.Do(ctx, n.calls, id)
}

// Leave tells the others that this node stops and comes back.
func (n *Node) Leave(ctx context.Context) error {
	n.leaving.Store(true)
	if len(n.consensus.Members()) < 2 {
		return nil
	}
	return peering.Err(peering.Leave.Try(ctx, n.calls, peering.Empty{}))
}
