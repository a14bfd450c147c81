package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
)

const dataStay = "The data stay on disk for later instances of the same names. 'ten storage gc' removes them."

func (a *app) removeCommand() *cobra.Command {
	var data, now, yes bool
	var routes []string
	cmd := &cobra.Command{
		Use: "rm SERVICE:ID...", Short: "Remove instances",
		Long: `Stops and removes instances. Their data stay on disk, and a new instance of the
same name gets them. 'ten storage gc' removes the data.

--data removes data and snapshots at once and for good, on every reachable
server. It also works for an instance that was removed earlier.

` + untilUnrouted,
		Example:           "  ten rm notes:alice\n  ten rm notes:alice --data",
		Args:              between(1, -1),
		ValidArgsFunction: complete(anyNumber, a.instanceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			if data {
				if err := a.confirm(cmd, fmt.Sprintf("remove %s with all that is stored, for good?", someOf(args)), yes); err != nil {
					return err
				}
			}
			var staying []string
			return a.each(cmd, args, "removing %s", func(ctx context.Context, c *client.Client, ref api.Ref) (*api.Instance, error) {
				if data {
					return nil, c.PurgeData(ctx, ref)
				}
				staying = storing(ctx, c, ref.Service, func(in *api.Instance) bool { return in.Ref() == ref })
				var err error
				routes, err = removeServing(ctx, c, ref, now, func(ctx context.Context) error { return c.Purge(ctx, ref) })
				return nil, err
			}, func(ref api.Ref, _ *api.Instance) string {
				if data {
					return fmt.Sprintf("%s is removed, and what it had stored", ref)
				}
				a.noteStaying(staying, "ten rm "+ref.String()+" --data")
				return removed(ref, routes)
			})
		},
	}
	cmd.Flags().BoolVar(&data, "data", false, "end the programs at once, and remove their data for good")
	cmd.Flags().BoolVar(&now, "now", false, endNow)
	cmd.Flags().BoolVar(&yes, "yes", false, "with --data: do not ask")
	return cmd
}

// storing returns those of a service's instances that are about to go and have stored something. It
// returns none if the server does not tell.
func storing(ctx context.Context, c *client.Client, service string, goes func(*api.Instance) bool) (names []string) {
	s, err := c.Service(ctx, service)
	if err != nil {
		return nil
	}
	all, _ := c.Instances(ctx, client.InstanceQuery{Service: service})
	for _, in := range all {
		if goes(in) && in.HasData(s) {
			names = append(names, in.Ref().String())
		}
	}
	return names
}

// noteStaying tells people what removed instances leave on disk, and which command removes it.
func (a *app) noteStaying(names []string, command string) {
	if len(names) > 0 && !a.json {
		a.note("what %s stored stays on disk, for the next of that name: '%s' removes it", cleanText(someOf(names)), cleanText(command))
	}
}
