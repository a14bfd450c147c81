package waiting

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
	"github.com/tenement-fleet/tenement/provider/internal/remote"
)

// Drained returns once no instance is left on a node that is draining. Node is its id or name. It
// is an error if only instances are left that no other node takes. Say gets the progress.
func Drained(ctx context.Context, c *client.Client, node string, say func(string)) error {
	n, err := c.Member(ctx, node)
	if err != nil {
		return err
	}
	last := 0
	for left, err := range c.WatchInstances(ctx, client.InstanceQuery{Node: n.ID}) {
		if errors.Is(err, context.DeadlineExceeded) {
			return api.Errorf(api.CodeTimeout, "the time-out ended with %d instances left on node %s, which goes on draining", last, n.Name)
		}
		if err != nil {
			return err
		}
		last = len(left)
		if last == 0 {
			return nil
		}
		say(leftText(n.Name, left))
		if slices.ContainsFunc(left, func(i *api.Instance) bool { return i.Node != n.ID }) {
			continue // one is on its way
		}
		res, err := c.Plan(ctx, api.PlanRequest{Drain: []string{n.ID}})
		if err != nil {
			return err
		}
		if stuck := Stuck(res, n.ID, left); len(stuck) == last {
			return api.Errorf(api.CodeConflict, "%s", StuckText(n.Name, stuck))
		}
	}
	return ctx.Err()
}

// DrainUnready says what is left on a node that is draining, named by id or name; "" if nothing is.
func DrainUnready(ctx context.Context, c *client.Client, node string) (string, error) {
	n, err := c.Member(ctx, node)
	if err != nil {
		return "", err
	}
	left, err := c.Instances(ctx, client.InstanceQuery{Node: n.ID})
	if err != nil || len(left) == 0 {
		return "", err
	}
	return leftText(n.Name, left), nil
}

func leftText(node string, left []*api.Instance) string {
	return fmt.Sprintf("%d left on node %s, next %s", len(left), node, left[0].Ref())
}

// Stuck returns the instances that stay on a drained node because no other node takes them.
// Unless left is nil it returns only those that are in left.
func Stuck(res *api.PlanResult, node string, left []*api.Instance) []api.Decision {
	var out []api.Decision
	if res == nil {
		return nil
	}
	for _, d := range res.Changes {
		asked := left == nil || slices.ContainsFunc(left, func(i *api.Instance) bool { return i.Ref() == d.Ref })
		if asked && d.From == node && (d.Node == "" || d.Node == node) {
			out = append(out, d)
		}
	}
	return out
}

// StuckText says which instances can't leave a node, and why.
func StuckText(node string, stuck []api.Decision) string {
	const few = 5
	lines := []string{fmt.Sprintf("%d of the instances on node %s stay there. They move as soon as they can.", len(stuck), node)}
	for i := range stuck {
		if i == few {
			lines = append(lines, fmt.Sprintf("And %d more.", len(stuck)-few))
			break
		}
		lines = append(lines, remote.WhyNowhere(&stuck[i]))
	}
	return strings.Join(lines, "\n")
}
