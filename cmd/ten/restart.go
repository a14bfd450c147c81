package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
)

func (a *app) restartCommand() *cobra.Command {
	return &cobra.Command{
		Use: "restart SERVICE|SERVICE:ID...", Short: "Stop and start instances, or all of a service",
		Long: `Stops and starts instances, and returns once they accept connections. Their
requests wait meanwhile. An instance that 'ten stop' has put to sleep gets
weighted traffic again.

Name a service after you have changed its code. Its running and failed instances
restart one after the other. The command waits for each to be healthy, and stops
if a healthy one breaks. Sleeping instances get the new code when they wake.`,
		Example:           "  ten restart notes:alice\n  ten restart notes",
		Args:              between(1, -1),
		ValidArgsFunction: a.completeRestart,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 && !strings.Contains(args[0], ":") {
				return a.restartAll(cmd.Context(), args[0])
			}
			return a.each(cmd, args, "restarting %s", func(ctx context.Context, c *client.Client, ref api.Ref) (*api.Instance, error) {
				return c.Restart(ctx, ref)
			}, func(ref api.Ref, in *api.Instance) string {
				return fmt.Sprintf("%s is %s again%s", ref, in.State(), at(in))
			})
		},
	}
}

// restartAll restarts a service's running and failed instances, the healthy ones first. It stops at the
// first one that was healthy and does not become so again. A failure of the others stops nothing.
func (a *app) restartAll(ctx context.Context, service string) error {
	var list []*api.Instance
	err := a.call(ctx, "listing instances", answerTime, func(ctx context.Context, c *client.Client) (err error) {
		if _, err = c.Service(ctx, service); err == nil {
			list, _, err = withFailed(ctx, c, client.InstanceQuery{Service: service, Live: true})
		}
		return err
	})
	if err != nil {
		return err
	}
	well := func(in *api.Instance) bool { return in.Health().Healthy }
	list = slices.Concat(slices.DeleteFunc(slices.Clone(list), func(in *api.Instance) bool { return !well(in) }), slices.DeleteFunc(list, well))
	var first error
	healthy := 0
	for i, in := range list {
		err := a.restartWell(ctx, in.Ref(), fmt.Sprintf("restarting %s, %d of %d", in.Ref(), i+1, len(list)))
		switch {
		case err == nil:
			healthy++
		case well(in) || signalOf(ctx) != nil:
			return &hintError{err: err, hint: fmt.Sprintf("%d were restarted before it, %d run on as they were; 'ten logs %s' shows what it printed",
				i, len(list)-i-1, in.Ref())}
		default:
			a.printError(err)
			first = cmp.Or(first, error(&toldError{err}))
		}
	}
	if a.json {
		return errors.Join(a.printJSON(map[string]int{"restarted": len(list), "healthy": healthy}), first)
	}
	return errors.Join(a.printf("%s: %d restarted, %d healthy; what sleeps starts anew by itself\n", service, len(list), healthy), first)
}

// restartWell restarts an instance and returns once it is healthy.
func (a *app) restartWell(ctx context.Context, ref api.Ref, what string) error {
	var h *api.Health
	err := a.call(ctx, what, waitTime, func(ctx context.Context, c *client.Client) error {
		if _, err := c.Restart(ctx, ref); err != nil {
			return err
		}
		return a.poll(ctx, func() (done bool, err error) {
			h, err = c.InstanceHealth(ctx, ref)
			return err == nil && !h.Unsettled() && h.State != api.StateDegraded, err
		})
	})
	if err == nil && !h.Healthy {
		err = api.Errorf(api.CodeFailed, "%s is not healthy: %s", ref, h.Reason)
	}
	return err
}
