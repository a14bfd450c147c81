package node

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/transport"
	"github.com/tenement-fleet/tenement/internal/within"
	"github.com/tenement-fleet/tenement/server/config"
	"github.com/tenement-fleet/tenement/server/peering"
	"github.com/tenement-fleet/tenement/server/peers"
)

// seek looks for the other members and gives them this node's address. It does so at the start and
// while there is no leader. Members thus find each other even if all addresses have changed.
func (n *Node) seek(ctx context.Context) {
	warned := false
	for i := 0; ; i++ {
		first := i == 0
		if _, stale := n.consensus.Stale(); first || stale || i%leaderSeeks == 0 && n.consensus.IsLeader() {
			found := n.peers.AskAround(ctx, peers.Resolve(ctx, n.knownAddresses()))
			if anyRefuses(found) {
				n.log.Error("the cluster was recovered without this server, which is no longer one of it")
				n.end(errRemoved)
				return
			}
			if !warned {
				warned = n.warnOldSecret(found)
			}
			for _, a := range found {
				if !first || a.Err != nil || !n.peers.IsCopy(a.Status) {
					continue
				}
				err := n.peers.CopyError(a.Address)
				if len(n.consensus.Members()) == 1 { // a backup that is tried out, perhaps
					n.log.Warn("two clusters have one identity", "error", err)
					continue
				}
				n.end(err)
				return
			}
		}
		if !within.Pause(ctx, seekPause) {
			return
		}
	}
}

const (
	seekPause = time.Second
	// leaderSeeks is the number of pauses between a leader's searches. A leader searches too, because
	// the cluster may have been recovered without it.
	leaderSeeks = 30
)

// anyRefuses reports whether a server refuses this one after a recovery.
func anyRefuses(found []peers.Answer) bool {
	return slices.ContainsFunc(found, func(a peers.Answer) bool { return api.CodeOf(a.Err) == api.CodeForbidden })
}

// warnOldSecret warns, and reports true, if all servers that answer have another secret.
func (n *Node) warnOldSecret(found []peers.Answer) bool {
	var refused error
	for _, a := range found {
		switch {
		case a.Err == nil:
			return false
		case errors.Is(a.Err, transport.ErrCertificate):
			refused = a.Err
		}
	}
	if refused == nil {
		return false
	}
	n.log.Warn("the other servers do not accept this server's secret: if all clocks are right, it was replaced while this server was away, "+
		"or the disk of this one was set back: run 'ten secret --out FILE' on another server, stop this one, put that file in the place of "+
		config.SecretPath(n.cfg.DataDir)+", and start it again", "error", refused)
	return true
}

// knownAddresses returns the members' last addresses and the configured ones.
func (n *Node) knownAddresses() []string {
	out := slices.Clone(n.cfg.Cluster.Join)
	for _, r := range n.consensus.Members() {
		out = append(out, r.Address)
	}
	for other := range n.consensus.View().Nodes() {
		out = append(out, other.PeerAddress)
	}
	own := n.peers.PeerAddress()
	return slices.DeleteFunc(out, func(a string) bool { return a == own })
}

// announceMove writes this node's new address to the state. It joins again if an older leader has
// dropped this node from Raft during the move.
func (n *Node) announceMove(ctx context.Context) {
	for ctx.Err() == nil {
		lost := !n.isMember(n.consensus.ID())
		self, known := n.consensus.View().Node(n.consensus.ID())
		at, gossips := n.peers.PeerAddress(), n.peers.GossipAddress()
		if !known || !lost && self.PeerAddress == at && self.GossipAddress == gossips {
			return
		}
		said := self.Clone()
		said.PeerAddress, said.GossipAddress = at, gossips
		var err error
		if lost {
			_, err = peering.Join.Do(ctx, n.calls, peering.JoinRequest{Node: *said, ClusterID: n.consensus.ClusterID(), Moves: true})
		} else {
			_, err = n.consensus.DescribeNode(asNode(ctx, n.consensus), *said)
		}
		if err == nil {
			return
		}
		n.log.Warn("the cluster has an old address of this server, trying again", "error", err)
		within.Pause(ctx, peers.GossipRetry)
	}
}
