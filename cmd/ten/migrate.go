package main

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
)

// moveTime bounds the wait for a move, whose data may be of any size.
const moveTime = 24 * time.Hour

func (a *app) migrateCommand() *cobra.Command {
	var move api.Move
	cmd := &cobra.Command{
		Use: "migrate SERVICE:ID", Short: "Move an instance and its data to another server",
		Long: `Moves an instance to another server, and returns once it has arrived. Its data
are copied while the program runs. Requests wait only while the program stops,
the last changes follow, and the program starts again.

Ctrl-C during the copy leaves the instance where it is. The old server keeps its
copy of the data until 'ten storage gc --all'.`,
		Example:           "  ten migrate notes:alice --to three\n  ten migrate notes:alice",
		Args:              between(1, 1),
		ValidArgsFunction: complete(1, a.instanceNames),
		RunE: onInstance(func(cmd *cobra.Command, ref api.Ref, _ []string) error {
			var names map[string]string
			in, err := fetch(cmd.Context(), a, "moving "+ref.String(), moveTime, func(c *client.Client, ctx context.Context) (_ *api.Instance, err error) {
				if names, err = namesByID(ctx, c); err != nil {
					return nil, err
				}
				return c.MoveInstance(ctx, ref, move)
			})
			if isCanceled(err) {
				a.tell("interrupted", fmt.Sprintf("the move is off if the first copy had not ended, and else goes on: 'ten ps --all %s' shows the server", ref))
			}
			if move.To != "" && names[move.To] == "" && !slices.Contains(slices.Collect(maps.Values(names)), move.To) {
				err = lookUp(err, seeNodes)
			}
			if err != nil {
				return err
			}
			return a.printResult(in, "%s is %s on %s", ref, in.State(), cmp.Or(names[in.Node], in.Node))
		}),
	}
	cmd.Flags().StringVar(&move.To, "to", "", "the new `server` (default: the best other one)")
	must(cmd.RegisterFlagCompletionFunc("to", completeFlag(a.nodeNames)))
	return cmd
}
