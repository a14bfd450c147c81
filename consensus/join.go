package consensus

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/hashicorp/raft"
	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
)

// Join is how a node without a log becomes a member of an existing cluster.
type Join struct {
	// ClusterID is the cluster's id. A node that belongs to another is refused.
	ClusterID string
	// Ask asks the cluster to add this node; see [Node.AddMember]. It is called once Raft
	// can take what the leader sends, and again after a pause when it fails, until it
	// succeeds, the node has joined, or it fails with [ErrRefused]. The node may be a member
	// already, if it ended before it knew what the leader knew. Nil: somebody else asks.
	Ask func(ctx context.Context, self api.Node) error
}

// ErrRefused is to be wrapped by the error of [Join.Ask] when it is no use to ask again.
var ErrRefused = errors.New("the cluster refuses this node")

const (
	joinPause    = 500 * time.Millisecond
	joinProgress = 5 * time.Second // between lines that say what is being waited for
)

// self returns how this node describes itself.
func (n *Node) self() api.Node {
	self := n.cfg.Node
	self.ID = n.id.ID
	self.StateVersion = state.StateVersion
	return self
}

// joinCluster waits until this node is a member and knows what the leader knew then.
func (n *Node) joinCluster(ctx context.Context) error {
	asked := make(chan error, 1)
	asking, stop := context.WithCancel(ctx)
	defer stop()
	// A node that ended after it had been added asks once more: the answer tells where the
	// others are, which its state does not yet.
	if n.cfg.Join.Ask != nil {
		n.workers.Go(func() { asked <- n.askToJoin(asking) })
	}
	err := n.waitUntil(ctx, "to be added to the cluster", n.isMember, asked)
	if err == nil {
		err = n.waitUntil(ctx, "to know what the leader knows", n.hasCaughtUp, nil)
	}
	if err != nil {
		return fmt.Errorf("join cluster %s: %w", n.id.ClusterID, err)
	}
	if got := n.View().ClusterID(); got != n.id.ClusterID {
		return fmt.Errorf("join cluster %s: its state says that it is cluster %q", n.id.ClusterID, got)
	}
	n.id.Joining = false
	return n.id.save(n.cfg.Dir)
}

func (n *Node) askToJoin(ctx context.Context) error {
	logged := ""
	for {
		err := n.cfg.Join.Ask(ctx, n.self())
		if err == nil || errors.Is(err, ErrRefused) {
			return err
		}
		if ctx.Err() != nil {
			return fmt.Errorf("%w: %w", ctx.Err(), err)
		}
		if err.Error() != logged {
			logged = err.Error()
			n.cfg.Logger.Warn("asking to join the cluster failed, trying again", "error", err)
		}
		if !n.pause(ctx, joinPause) {
			return ctx.Err()
		}
	}
}

// waitUntil returns once done reports true, or with what comes from failed. It logs now and then
// what it waits for. It looks whenever the state changes, and ten times between two looks at the
// members: Raft does not tell who becomes one.
func (n *Node) waitUntil(ctx context.Context, what string, done func() bool, failed <-chan error) error {
	progress, look := time.NewTicker(joinProgress), time.NewTicker(n.cfg.lookEvery/10)
	defer progress.Stop()
	defer look.Stop()
	for {
		v := n.View()
		if done() {
			return nil
		}
		select {
		case <-v.Changed():
		case <-look.C:
		case err := <-failed:
			if err != nil {
				return err
			}
			failed = nil
		case <-progress.C:
			n.cfg.Logger.Info("waiting "+what, "index", v.Index(), "raft_index", n.raft.AppliedIndex())
		case <-n.latch.Done():
			return n.latch.Err()
		case <-n.closing:
			return errClosing
		case <-ctx.Done():
			return fmt.Errorf("wait %s: %w", what, ctx.Err())
		}
	}
}

// isMember reports whether this node is one of the cluster, for all it knows.
func (n *Node) isMember() bool {
	_, ok := n.server(n.id.ID)
	return ok
}

// CaughtUp returns a channel that is closed once this node has heard of a leader and has
// applied what was committed then. Before that it serves what it knew when it stopped.
func (n *Node) CaughtUp() <-chan struct{} { return n.caughtUp }

func (n *Node) hasCaughtUp() bool { return isClosed(n.caughtUp) }

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// looksUntilRemoved is how often in a row this node must not find itself a member. A leader
// of an earlier version takes out a member that has moved, and adds it again.
const looksUntilRemoved = 15

// Removed returns a channel that is closed when this node learns that it is no longer a
// member: it has been removed for good.
func (n *Node) Removed() <-chan struct{} { return n.removed }

// noticeRemoval closes removed when this node was a member and has not been one for a while.
func (n *Node) noticeRemoval() {
	if n.isMember() {
		n.wasMember, n.timesMissed = true, 0
		return
	}
	n.timesMissed++
	if !n.wasMember || n.timesMissed < looksUntilRemoved || n.raft.State() == raft.Leader || isClosed(n.removed) {
		return
	}
	n.cfg.Logger.Warn("this node has been removed from its cluster", "cluster", n.id.ClusterID)
	close(n.removed)
}

// catchUp learns from the leader what is committed, and then tells the cluster what this node is.
func (n *Node) catchUp(ctx context.Context) {
	for {
		v, err := n.ConsistentView(ctx)
		if err == nil {
			close(n.caughtUp)
			if id := v.ClusterID(); id != "" && id != n.id.ClusterID {
				n.latch.Trip(fmt.Errorf("catch up: the leader is of cluster %s, %s says %s", id, identityFile, n.id.ClusterID))
			}
			break
		}
		if !n.pause(ctx, joinPause) {
			return
		}
	}
	for {
		_, err := n.DescribeNode(ctx, n.self())
		if err == nil {
			n.completeDescription(ctx)
			return
		}
		n.cfg.Logger.Warn("what this node is could not be updated, trying again", "error", err)
		if !n.pause(ctx, describePause) {
			return
		}
	}
}

const describePause = 2 * time.Second

// completeDescription tells the cluster what this node has left out of its description, as soon as
// all members can read that.
func (n *Node) completeDescription(ctx context.Context) {
	for self := n.self(); ; {
		have, ok := n.View().Node(self.ID)
		if !ok || have.Votes() == self.Votes() && maps.Equal(have.Lacks, self.Lacks) {
			return
		}
		said := have.Clone()
		said.Vote, said.Lacks = self.Vote, self.Lacks
		if n.View().Allows(&state.Command{DescribeNode: &state.DescribeNode{Node: *said}}) == nil {
			_, _ = n.DescribeNode(ctx, *said) // if it fails, then again
		}
		if !n.pause(ctx, describePause) {
			return
		}
	}
}

// pause returns false when the node ends: closing comes first, and ctx only once nothing
// is pending any more.
func (n *Node) pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-n.closing:
	case <-ctx.Done():
	}
	return false
}
