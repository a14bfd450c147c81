package consensus

import (
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
)

// View returns the current version of the state, without a lock.
func (n *Node) View() *state.View { return n.store.View() }

// Index returns the index of the last command that changed the state here. Waiting for
// it on another node makes that node's reads as fresh as this one's.
func (n *Node) Index() uint64 { return n.View().Index() }

// Events returns what happened after an index; see [state.Store.Events].
func (n *Node) Events(after uint64) (events []api.Event, changed <-chan struct{}, ok bool) {
	return n.store.Events(after)
}

// WaitIndex returns a view whose index is greater than index, as soon as there is one.
// If ctx ends, or the node closes, before that, it returns the current view and an error.
func (n *Node) WaitIndex(ctx context.Context, index uint64) (*state.View, error) {
	for {
		v := n.View()
		if v.Index() > index {
			return v, nil
		}
		select {
		case <-v.Changed():
		case <-ctx.Done():
			return v, waited(ctx, "wait for a change")
		case <-n.closing:
			return v, errClosing
		}
	}
}

// ConsistentView returns a view that holds everything that was acknowledged, by any
// node, before the call.
func (n *Node) ConsistentView(ctx context.Context) (*state.View, error) {
	return atLeader(ctx, n,
		func() (*state.View, error) { return n.verifiedView(ctx) },
		func(leader string) (*state.View, error) {
			if n.cfg.ReadIndex == nil {
				return nil, errNotLeader
			}
			index, err := n.cfg.ReadIndex(ctx, leader)
			if _, answered := errors.AsType[*api.Error](err); err != nil && !answered && !errors.Is(err, ErrNotSent) && ctx.Err() == nil {
				err = fmt.Errorf("%w: %w", ErrNotSent, err) // the leader may have died, and a read is safe to repeat
			}
			if err != nil {
				return nil, err
			}
			if err := n.awaitIndex(ctx, index); err != nil {
				return nil, err
			}
			return n.View(), nil
		})
}

// VerifiedIndex is the leader's side of [Config.ReadIndex]: an index that is not before
// that of anything that was acknowledged before the call.
func (n *Node) VerifiedIndex(ctx context.Context) (uint64, error) {
	v, err := n.verifiedView(ctx)
	return v.Index(), err
}

// verifiedView returns the leader's view. Without an error, no node had a newer one before the call.
func (n *Node) verifiedView(ctx context.Context) (*state.View, error) {
	term := n.leadsIn()
	if term == 0 {
		return n.View(), errNotLeader
	}
	if err := n.awaitCommitted(ctx); err != nil {
		return n.View(), err
	}
	v := n.View()
	return v, n.stillLeads(ctx, term)
}

// awaitCommitted returns once the leader has applied every command that is committed now. A follower
// may have applied one first, and have acted on it.
func (n *Node) awaitCommitted(ctx context.Context) error {
	for commit := n.raft.CommitIndex(); ; {
		applied := n.fsm.progress.Load() // a leader has applied its barrier
		if applied.last >= commit {
			return nil
		}
		var entry raft.Log
		if err := n.disk.GetLog(commit, &entry); errors.Is(err, raft.ErrLogNotFound) {
			return nil // a snapshot has replaced it
		} else if err != nil {
			return stopped(err)
		}
		if entry.Type != raft.LogCommand { // it may never reach the state machine
			commit--
			continue
		}
		select {
		case <-applied.passed:
		case <-ctx.Done():
			return waited(ctx, "wait for committed writes")
		case <-n.closing:
			return errClosing
		case <-n.latch.Done():
			return stopped(n.latch.Err())
		}
	}
}

// stillLeads returns nil if this node leads in the given term, and has led all the time
// since: what it has read of its state since it knew the term was the newest. So the
// order is: term, read, stillLeads, reply.
func (n *Node) stillLeads(ctx context.Context, term uint64) error {
	if term == 0 {
		return errNotLeader
	}
	if n.several.Load() {
		if err := n.quorum.verify(ctx); err != nil {
			return err
		}
	}
	// Terms only grow: if it is the same now, it was when the others were asked.
	if n.leadsIn() != term {
		return errNotLeader
	}
	return nil
}
