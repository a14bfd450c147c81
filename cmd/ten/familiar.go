package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
)

// These commands have the names that people know from systemctl, docker and pm2.

func (a *app) startCommand() *cobra.Command {
	return &cobra.Command{
		Use: "start SERVICE|SERVICE:ID...", Short: "Start instances, or all of a service",
		Long: `Starts instances as 'ten spawn' does, and returns once they accept connections.
A service's name stands for all its instances, also the sleeping and held ones.
'ten serve' starts the server itself.`,
		Example:           "  ten start notes:alice\n  ten start notes",
		ValidArgsFunction: complete(anyNumber, a.serviceNames, a.instanceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return refused(cmd, errors.New("name a service or an instance; 'ten serve' starts the server"))
			}
			names, err := a.expandServices(cmd.Context(), args)
			if err != nil {
				return err
			}
			return a.each(cmd, names, "waiting until %s accepts connections", func(ctx context.Context, c *client.Client, ref api.Ref) (*api.Instance, error) {
				return c.Spawn(ctx, ref)
			}, started)
		},
	}
}

func started(ref api.Ref, in *api.Instance) string {
	return fmt.Sprintf("%s is %s%s", ref, in.State(), at(in))
}

// expandServices replaces each name of a service by the names of its instances.
func (a *app) expandServices(ctx context.Context, args []string) (names []string, _ error) {
	for _, arg := range args {
		if !api.ValidName(arg) {
			names = append(names, arg)
			continue
		}
		list, err := fetchWith(ctx, a, "listing instances", answerTime, (*client.Client).Instances, client.InstanceQuery{Service: arg})
		if err != nil {
			return nil, err
		}
		if len(list) == 0 {
			return nil, &hintError{err: api.Errorf(api.CodeNotFound, "service %s has no instances", arg), hint: "'ten start " + arg + ":main' makes one"}
		}
		for _, in := range list {
			names = append(names, in.Ref().String())
		}
	}
	return names, nil
}

func (a *app) listCommand() *cobra.Command {
	cmd := a.psCommand()
	cmd.Use, cmd.Aliases, cmd.Short = "list [SERVICE[:ID]]", []string{"ls"}, "List all instances, as 'ten ps --all' does"
	cmd.Long = "Lists all instances, also the sleeping and stopped ones. 'ten service list' lists the services."
	cmd.Example = "  ten list\n  ten list notes"
	must(cmd.Flags().Set("all", "true"))
	must(cmd.Flags().MarkHidden("all"))
	return cmd
}

func (a *app) statusCommand() *cobra.Command {
	cmd := a.healthCommand()
	cmd.Use, cmd.Short = "status [SERVICE[:ID]]", "Check the cluster and its instances, as 'ten health' does"
	cmd.Example = "  ten status\n  ten status notes"
	return cmd
}
