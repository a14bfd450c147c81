package consensus

import (
	"context"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
)

// ApplyForwarded is the leader's side of [Config.Forward]: it commits the commands that
// the node named from, whose certificate has been checked, has forwarded. They came
// together and share a write to the disk.
func (n *Node) ApplyForwarded(ctx context.Context, from string, batch []Forwarded) []ForwardResult {
	results := make([]ForwardResult, len(batch))
	proposals := make([]proposal, len(batch)) // of the commands that are to be written
	unchanged := map[int]state.Result{}       // of those that would change nothing
	added, term := 0, n.leadsIn()
	addUpTo := func(end int) {
		n.batch.add(proposals[added:end]...)
		added = end
	}
	for i := range batch {
		c, err := n.readForwarded(from, &batch[i])
		if err == nil && term != 0 {
			if res, changes := n.preview(ctx, c); !changes {
				unchanged[i] = res
				continue
			}
		}
		if err == nil {
			err = n.checkWritable(c)
		}
		var p proposal
		if err == nil {
			p, err = n.newProposal(c, batch[i].Actor)
		}
		if err == nil && !n.trySlot() {
			addUpTo(i) // who waits for a slot must not hold any that are not at work
			err = n.takeSlot(ctx)
		}
		if err != nil {
			results[i] = encodeResult(state.Result{}, err)
			continue
		}
		proposals[i] = p
	}
	addUpTo(len(batch))
	if len(unchanged) > 0 {
		err := n.stillLeads(ctx, term)
		for i, res := range unchanged {
			if err != nil {
				res = state.Result{Err: err}
			}
			results[i] = encodeResult(res, res.Err)
		}
	}
	for i, p := range proposals {
		if p.done != nil {
			results[i] = encodeResult(n.outcome(ctx, p))
		}
	}
	return results
}

// readForwarded returns the command that a node has forwarded, if it may.
func (n *Node) readForwarded(from string, f *Forwarded) (*state.Command, error) {
	if !n.IsLeader() {
		return nil, errNotLeader
	}
	c, err := decodeCommand(f.Command)
	if err != nil {
		return nil, api.Errorf(api.CodeInvalid, "read forwarded command: %w", err)
	}
	return c, n.authorize(from, f.Actor, c)
}

// authorize decides whether a node may forward a command. A node may report and describe itself.
// Nobody may forward what only the leader decides. Config.Authorize decides the rest.
func (n *Node) authorize(from string, actor Actor, c *state.Command) error {
	forbidden := func(what string) error {
		return api.Errorf(api.CodeForbidden, "authorize forwarded command: node %s may not %s", from, what)
	}
	switch {
	case c.Report != nil && c.Report.Node != from:
		return forbidden("report for node " + c.Report.Node)
	case c.ReportReplicas != nil && c.ReportReplicas.Node != from:
		return forbidden("report for node " + c.ReportReplicas.Node)
	case c.ReportRun != nil && c.ReportRun.Node != from:
		return forbidden("report for node " + c.ReportRun.Node)
	case c.DescribeNode != nil && c.DescribeNode.Node.ID != from:
		return forbidden("describe node " + c.DescribeNode.Node.ID)
	case c.Report != nil, c.DescribeNode != nil:
		return nil
	case c.SyncFile != nil && c.SyncFile.Node != from:
		return forbidden("declare the file of another node")
	case c.InitCluster != nil, c.Place != nil, c.EndMove != nil, c.Roll != nil, c.PlanRuns != nil, c.NodeStatus != nil, c.NodeBehind != nil, c.PutNode != nil:
		return forbidden("decide what the leader decides")
	}
	return n.authorizeActor(from, actor, c)
}

// AuthorizeActor decides, on the leader, whether a node may act on behalf of an actor in something
// that is no command.
func (n *Node) AuthorizeActor(from string, actor Actor) error {
	if !n.IsLeader() {
		return errNotLeader
	}
	return n.authorizeActor(from, actor, nil)
}

func (n *Node) authorizeActor(from string, actor Actor, c *state.Command) error {
	switch {
	case actor.Node != "" && actor.Node != from:
		return api.Errorf(api.CodeForbidden, "authorize actor: node %s may not act for node %s", from, actor.Node)
	case n.cfg.Authorize == nil:
		return api.Errorf(api.CodeForbidden, "authorize actor: node %s may not forward what users want here", from)
	}
	return n.cfg.Authorize(actor, c)
}
