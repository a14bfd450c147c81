package consensus

import (
	"context"
	"time"

	"github.com/tenement-fleet/tenement/consensus/state"
)

// enqueueWait bounds the wait for Raft's main loop to take something. The watchdog is
// faster when that loop hangs.
const enqueueWait = 5 * time.Second

// propose commits a command at this node, the leader.
func (n *Node) propose(ctx context.Context, c *state.Command) (state.Result, error) {
	// The leader's state holds everything acknowledged. So a command that would change nothing
	// now, or fail, needs no place in the log. Reports and placements nearly always change something.
	if term := n.leadsIn(); term != 0 && c.Report == nil && c.Place == nil {
		if res, changes := n.preview(ctx, c); !changes {
			if err := n.stillLeads(ctx, term); err != nil {
				return state.Result{}, err
			}
			return res, res.Err
		}
	}
	if err := n.checkWritable(c); err != nil {
		return state.Result{}, err
	}
	return n.write(ctx, c)
}

// preview reports whether a command would change the leader's state, and its result if not. That
// result is final, so it must rest on every committed command.
func (n *Node) preview(ctx context.Context, c *state.Command) (res state.Result, changes bool) {
	seen := n.View()
	if res, changes = n.store.Preview(c); changes {
		return res, true
	}
	if err := n.awaitCommitted(ctx); err != nil {
		return state.Result{Err: err}, false
	}
	if n.View() == seen {
		return res, false
	}
	return n.store.Preview(c)
}

// checkWritable returns nil if a command may be written: every member knows what it means, and
// there is room for it on the disk.
func (n *Node) checkWritable(c *state.Command) error {
	if err := n.View().Allows(c); err != nil {
		return err
	}
	if err := n.disk.Writable(); err != nil {
		n.metrics.refused.Inc()
		return err
	}
	return nil
}

// write has one command written and applied, and returns what it resulted in. When ctx
// ends first the command may still take effect.
func (n *Node) write(ctx context.Context, c *state.Command) (state.Result, error) {
	p, err := n.newProposal(c, ActorOf(ctx))
	if err != nil {
		return state.Result{}, err
	}
	if err := n.takeSlot(ctx); err != nil {
		return state.Result{}, err
	}
	n.batch.add(p)
	return n.outcome(ctx, p)
}

// newProposal encodes a command with the present time and its actor.
func (n *Node) newProposal(c *state.Command, actor Actor) (proposal, error) {
	c.Time = n.cfg.Now().UTC()
	c.Remember = c.Removes() && n.View().MinStateVersion() >= state.RememberVersion
	if c.Actor = actor.Name; c.Actor != "" && n.View().MinStateVersion() < state.ReasonsVersion {
		c.Actor = ""
	}
	b, err := c.Encode()
	return proposal{command: b, done: make(chan answer, 1)}, err
}

// outcome waits for the result of a proposal that was added to the batch.
func (n *Node) outcome(ctx context.Context, p proposal) (state.Result, error) {
	select {
	case a := <-p.done:
		if a.err == nil {
			a.err = a.result.Err
		}
		return a.result, a.err
	case <-ctx.Done():
		return state.Result{}, waited(ctx, "wait for commit, which may still happen")
	case <-n.latch.Done():
		return state.Result{}, stopped(n.latch.Err())
	}
}

// takeSlot waits until fewer than maxPending things are pending.
func (n *Node) takeSlot(ctx context.Context) error {
	if err := n.checkOpen(); err != nil { // first, for the select takes any
		return err
	}
	select {
	case n.slots <- struct{}{}:
		return nil
	case <-ctx.Done():
		return waited(ctx, "wait for earlier writes")
	case <-n.closing:
	case <-n.latch.Done():
	}
	return n.checkOpen()
}

// trySlot takes a slot if one is free.
func (n *Node) trySlot() bool {
	if n.checkOpen() != nil {
		return false
	}
	select {
	case n.slots <- struct{}{}:
		return true
	default:
		return false
	}
}

// checkOpen returns an error if the node takes nothing new: it closes, or has stopped.
func (n *Node) checkOpen() error {
	select {
	case <-n.closing:
		return errClosing
	case <-n.latch.Done():
		return stopped(n.latch.Err())
	default:
		return nil
	}
}
