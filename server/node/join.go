package node

import (
	"context"
	"crypto/subtle"
	"errors"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/server/peering"
	"github.com/tenement-fleet/tenement/server/peers"
)

// Join implements peering.Node. A follower passes the request on to the leader.
func (m member) Join(ctx context.Context, from string, req peering.JoinRequest) (peering.JoinAnswer, error) {
	if own := m.consensus.ClusterID(); req.ClusterID != "" && req.ClusterID != own {
		return peering.JoinAnswer{}, api.Errorf(api.CodeConflict, "join cluster: node %s belongs to cluster %s, this is cluster %s: "+
			"%s", req.Node.Name, req.ClusterID, own, consensus.JoinAnew)
	}
	if req.Node.ID != from {
		if _, known := m.consensus.View().Node(from); !known {
			return peering.JoinAnswer{}, api.Errorf(api.CodeForbidden, "join cluster: node %s asks for node %s", from, req.Node.ID)
		}
	}
	err := m.admit(ctx, req)
	if api.CodeOf(err) == api.CodeConflict && m.freeName(ctx, req.Node) {
		err = m.admit(ctx, req)
	}
	if errors.Is(err, consensus.ErrNotLeader) {
		return peering.Join.PassOn(ctx, m.calls, req)
	}
	if err != nil {
		return peering.JoinAnswer{}, err
	}
	m.log.Info("node joins", "node", req.Node.ID, "name", req.Node.Name, "address", req.Node.PeerAddress)
	answer := peering.JoinAnswer{ClusterID: m.consensus.ClusterID()}
	for n := range m.consensus.View().Nodes() {
		answer.Nodes = append(answer.Nodes, *n)
	}
	return answer, nil
}

// admit makes a server a member, or records a member's new address. Older versions can drop a moving
// member from Raft. Only the state then shows that it was not removed.
func (m member) admit(ctx context.Context, req peering.JoinRequest) error {
	if err := m.checkCopy(ctx, req); err != nil {
		return err
	}
	if m.isMember(req.Node.ID) {
		return m.consensus.MoveMember(ctx, req.Node)
	}
	if req.Moves && m.consensus.IsLeader() && !m.Knows(req.Node.ID) {
		return api.Errorf(api.CodeConflict, "move member %s: node %s has been removed from the cluster: "+
			"%s", req.Node.Name, req.Node.ID, consensus.JoinAnew)
	}
	if m.consensus.IsLeader() && !m.Knows(req.Node.ID) {
		if err := checkRotation(m.consensus.View(), "join cluster"); err != nil {
			return err
		}
		if err := m.checkReach(ctx, req.Node); err != nil {
			return err
		}
	}
	return m.consensus.AddMember(ctx, req.Node)
}

// checkReach returns an error unless a joining server answers at the address that it gives.
func (m member) checkReach(ctx context.Context, joins api.Node) error {
	there := m.peers.AskAll(ctx, []string{joins.PeerAddress})[0]
	if there.Err == nil && there.NodeID == joins.ID {
		return nil
	}
	err := there.Err
	if err == nil {
		err = errors.New("another server answers there")
	}
	return api.Errorf(api.CodeUnavailable, "join cluster: the leader does not find %s at %s, the address that it gives: "+
		"start it with --advertise and the address at which the other servers reach it, or open its peer port to them: %w", joins.Name, joins.PeerAddress, err)
}

// checkCopy refuses a server that joins with the identity of one that runs elsewhere.
func (m member) checkCopy(ctx context.Context, req peering.JoinRequest) error {
	have, ok := m.consensus.View().Node(req.Node.ID)
	if !ok || req.Run == "" || have.PeerAddress == "" || have.PeerAddress == req.Node.PeerAddress {
		return nil
	}
	for _, a := range m.peers.AskAll(ctx, []string{have.PeerAddress}) {
		if a.Err == nil && a.NodeID == req.Node.ID && a.Run != req.Run {
			return api.Errorf(api.CodeConflict, "join cluster: %w: that at %s: one data directory is a copy of the other, or both come from "+
				"a machine image on which ten has run: to make this server a new one, remove raft, node.json and secret in .ten of its data directory",
				peers.ErrIsCopy, a.Address)
		}
	}
	return nil
}

// freeName marks a silent node as down if a joining server has its name. A reinstalled server can be
// back before the leader has missed it. freeName reports whether the name is free now.
func (m member) freeName(ctx context.Context, joins api.Node) bool {
	for n := range m.consensus.View().Nodes() {
		if n.Name != joins.Name || n.ID == joins.ID || !n.Reachable() {
			continue
		}
		ask, cancel := context.WithTimeout(ctx, statusWait)
		_, err := m.peers.Client.Ping(ask, n.ID)
		cancel()
		if err == nil {
			return false
		}
		now := m.now().UTC()
		m.log.Warn("a server joins under the name of one that does not answer, which is down now", "name", n.Name, "node", n.ID, "error", err)
		return m.consensus.SetNodeStatus(ctx, state.NodeStatus{
			ID: n.ID, Status: api.NodeDown, Reason: "another server has joined under its name, and it did not answer", At: now, Deadline: now,
			Since: n.StatusSince,
		}) == nil
	}
	return false
}

// redeem accepts the ticket of a join token.
func (n *Node) redeem(ctx context.Context, id string, hash [32]byte) error {
	t, ok := n.consensus.View().JoinToken(id)
	if !ok || subtle.ConstantTimeCompare(t.SHA256, hash[:]) != 1 {
		return api.Errorf(api.CodeUnauthenticated, "redeem join token: it is not known: it was revoked, or is of another cluster")
	}
	if err := checkRotation(n.consensus.View(), "redeem join token"); err != nil {
		return err
	}
	if _, err := n.consensus.UseJoinToken(asNode(ctx, n.consensus), id); err != nil {
		return err
	}
	n.log.Info("join token used", "token", id)
	return nil
}
