package main

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
)

func (a *app) nodeDrainCommand() *cobra.Command {
	var noWait bool
	cmd := &cobra.Command{
		Use: "drain NODE", Short: "Move all instances of a node to others",
		Long: `Moves the instances of a node to other nodes, one at a time, and gives the node
no new ones. An instance without storage starts elsewhere before it stops here.
An instance with storage moves with its data.

The command returns once every instance that can move has moved. It exits with 8
if an instance fails on its new node. Ctrl-C ends only the wait. 'ten node
uncordon' ends the drain.`,
		Example:           "  ten node drain n2\n  ten plan --drain n2   # what would go where",
		Args:              between(1, 1),
		ValidArgsFunction: complete(1, a.nodeNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx := cmd.Context()
			n, err := a.setEligibility(ctx, args[0], api.EligibilityDraining)
			if err != nil {
				return err
			}
			if noWait {
				return a.printResult(n, "%s is draining", n.Name)
			}
			if err := a.awaitDrained(ctx, n); err != nil {
				if ctx.Err() != nil {
					a.note("%s goes on draining; 'ten node uncordon %[1]s' stops that", cleanText(n.Name))
				}
				return err
			}
			return a.printResult(n, "%s is empty", n.Name)
		},
	}
	cmd.Flags().BoolVar(&noWait, "no-wait", false, "return at once")
	return cmd
}

// awaitDrained waits until the node is empty, or has only instances that no other node takes.
func (a *app) awaitDrained(ctx context.Context, n *api.Node) error {
	return a.call(ctx, "draining "+n.Name, noLimit, func(ctx context.Context, c *client.Client) error {
		for left, err := range c.WatchInstances(ctx, client.InstanceQuery{Node: n.ID}) {
			if err != nil {
				return err
			}
			if len(left) == 0 {
				return nil
			}
			a.remark(fmt.Sprintf("%d left, next %s", len(left), left[0].Ref()))
			if err := failedMove(ctx, c, n, left); err != nil {
				return err
			}
			stuck, err := stuckOn(ctx, c, n.ID, left)
			if err != nil {
				return err
			}
			if len(stuck) == len(left) {
				return stuckError(n, stuck)
			}
		}
		return ctx.Err()
	})
}

// failedMove returns an error if an instance has failed on its new node. The drain moves one
// instance at a time, so nothing else would happen.
func failedMove(ctx context.Context, c *client.Client, n *api.Node, left []*api.Instance) error {
	for _, in := range left {
		if in.Node == n.ID || in.State() != api.StateFailed || in.Observed.Generation != in.Generation {
			continue
		}
		again, err := movesOn(ctx, c, in)
		if again || err != nil {
			return err
		}
		return &hintError{
			err: api.Errorf(api.CodeFailed, "the drain of %s is stuck: %s has failed on its new node: %s", n.Name, in.Ref(), in.Observed.Reason),
			hint: fmt.Sprintf("'ten logs %s' shows what it printed; 'ten restart %[1]s' tries again;\n  'ten node uncordon %s' ends the drain",
				in.Ref(), cleanText(n.Name)),
		}
	}
	return nil
}

// movesOn reports whether the leader tries a failed instance on another node. It does so when a node
// lacks what the program needs.
func movesOn(ctx context.Context, c *client.Client, in *api.Instance) (bool, error) {
	if !in.Observed.Unable {
		return false, nil
	}
	plan, err := c.Plan(ctx, api.PlanRequest{})
	if err != nil {
		return false, err
	}
	if slices.ContainsFunc(plan.Changes, func(d api.Decision) bool { return d.Ref == in.Ref() && d.Node != "" && d.Node != in.Node }) {
		return true, nil
	}
	now, err := c.Instance(ctx, in.Ref()) // it may have moved before the plan was made
	return err == nil && now.Generation != in.Generation, err
}

// stuckOn returns the decisions about the instances that no other node takes. While one of them moves
// it does not ask for any.
func stuckOn(ctx context.Context, c *client.Client, node string, left []*api.Instance) ([]api.Decision, error) {
	for _, in := range left {
		if in.Node != node { // it moves
			return nil, nil
		}
	}
	plan, err := c.Plan(ctx, api.PlanRequest{Drain: []string{node}})
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(plan.Changes, func(d api.Decision) bool {
		return d.From != node || d.Node != "" && d.Node != node || !slices.ContainsFunc(left, func(in *api.Instance) bool { return in.Ref() == d.Ref })
	}), nil
}

// stuckError names the instances that can't leave a node.
func stuckError(n *api.Node, stuck []api.Decision) error {
	const shown = 5
	text := fmt.Sprintf("node %s is drained, but for %d instances that stay:", n.Name, len(stuck))
	if len(stuck) == 1 {
		text = fmt.Sprintf("node %s is drained, but for an instance that stays:", n.Name)
	}
	for i := range stuck {
		if i == shown {
			text += fmt.Sprintf("\n  and %d more", len(stuck)-shown)
			break
		}
		text += fmt.Sprintf("\n  %s: %s", stuck[i].Ref, stuck[i].Why())
	}
	return &hintError{
		err:  &api.Error{Code: api.CodeConflict, Message: text},
		hint: "they move as soon as they can; 'ten plan --drain " + n.Name + "' shows all",
	}
}
