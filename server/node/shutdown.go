package node

import (
	"context"
	"time"

	"github.com/tenement-fleet/tenement/consensus"
	"github.com/tenement-fleet/tenement/internal/within"
	"github.com/tenement-fleet/tenement/server/peering"
)

// shutdownAgain is how long a node waits before it tells the leader again that its machine shuts down.
const shutdownAgain = 250 * time.Millisecond

// MoveAway asks the leader to move this node's awake instances. It returns when they have moved, when
// no node can take them, or when ctx ends.
func (n *Node) MoveAway(ctx context.Context) error {
	return n.shutdownUntilDone(ctx, peering.ShutdownRequest{})
}

// ReportEmpty tells the leader that all programs here have ended. The remaining instances wait for
// this node.
func (n *Node) ReportEmpty(ctx context.Context) error {
	return n.shutdownUntilDone(ctx, peering.ShutdownRequest{Over: true})
}

// shutdownUntilDone repeats a request until the leader has finished.
func (n *Node) shutdownUntilDone(ctx context.Context, req peering.ShutdownRequest) error {
	if len(n.consensus.Members()) < 2 {
		return nil
	}
	for {
		busy, err := peering.Shutdown.Do(ctx, n.calls, req)
		if err != nil || !busy {
			return err
		}
		if !within.Pause(ctx, shutdownAgain) {
			return context.Cause(ctx)
		}
	}
}

// Shutdown implements peering.Node.
func (m member) Shutdown(id string, req peering.ShutdownRequest) (busy bool, err error) {
	if !m.consensus.IsLeader() {
		return false, consensus.ErrNotLeader
	}
	if req.Over {
		return m.shutdowns.End(id), nil
	}
	return m.shutdowns.Begin(m.consensus.View(), id), nil
}

// majorityWithout reports whether a majority of the voters is up without some nodes.
func (n *Node) majorityWithout(some func(id string) bool) bool {
	voters, up := 0, 0
	v := n.consensus.View()
	for _, m := range n.consensus.Members() {
		if !m.Voter {
			continue
		}
		voters++
		if one, ok := v.Node(m.ID); ok && one.Reachable() && !some(m.ID) {
			up++
		}
	}
	return 2*up > voters
}
