package main

import (
	"context"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
)

// completionTime bounds how long a shell waits for names after Tab.
const completionTime = 2 * time.Second

// noFiles is the completion of commands whose arguments are no files.
const noFiles = cobra.ShellCompDirectiveNoFileComp

// quickDial is how long [app.ask] waits for a connection.
const quickDial = 500 * time.Millisecond

// ask puts a question whose answer is optional. It tries once, and reports no error.
func (a *app) ask(ctx context.Context, f func(context.Context, *client.Client) error) {
	c, err := a.connect(func(c *client.Config) { c.Attempts, c.DialTimeout = 1, quickDial })
	if err != nil {
		return
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, completionTime)
	defer cancel()
	if err := f(ctx, c); err != nil {
		cobra.CompDebugln(err.Error(), false)
	}
}

func (a *app) instanceNames(ctx context.Context) []string { return a.instancesOf(ctx, "") }

// instancesOf returns the names of a service's instances, of all for "".
func (a *app) instancesOf(ctx context.Context, service string) []string {
	list := func(c *client.Client, ctx context.Context) ([]*api.Instance, error) {
		return c.Instances(ctx, client.InstanceQuery{Service: service})
	}
	return named(ctx, a, list, func(in *api.Instance) string { return in.Ref().String() })
}

func (a *app) serviceNames(ctx context.Context) []string {
	return named(ctx, a, (*client.Client).Services, func(s *api.Service) string { return s.Name })
}

func (a *app) fleetNames(ctx context.Context) []string {
	list := func(c *client.Client, ctx context.Context) ([]*api.Fleet, error) { return c.Fleets(ctx, "") }
	return named(ctx, a, list, func(f *api.Fleet) string { return f.Ref().String() })
}

func (a *app) routeNames(ctx context.Context) []string {
	return named(ctx, a, (*client.Client).Routes, func(r *api.RouteStatus) string { return r.Name })
}

func (a *app) nodeNames(ctx context.Context) []string {
	return named(ctx, a, (*client.Client).Nodes, func(m *api.Member) string { return m.Name })
}

// named asks for a list and returns the names of its entries.
func named[T any](ctx context.Context, a *app, list func(*client.Client, context.Context) ([]T, error), name func(T) string) []string {
	var names []string
	a.ask(ctx, func(ctx context.Context, c *client.Client) error {
		things, err := list(c, ctx)
		for _, thing := range things {
			names = append(names, name(thing))
		}
		return err
	})
	return names
}

// matching returns the names that begin with prefix and were not given already.
func matching(names, given []string, prefix string) []string {
	return slices.DeleteFunc(names, func(n string) bool {
		return !strings.HasPrefix(n, prefix) || slices.Contains(given, n)
	})
}

const anyNumber = math.MaxInt

// complete completes the arguments of a command, at most so many, by names that are not given yet.
func complete(most int, names ...func(context.Context) []string) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, prefix string) (out []string, _ cobra.ShellCompDirective) {
		if len(args) >= most {
			return nil, noFiles
		}
		for _, list := range names {
			out = append(out, list(cmd.Context())...)
		}
		return matching(out, args, prefix), noFiles
	}
}

// completeFlag completes the value of a flag.
func completeFlag(names ...func(context.Context) []string) cobra.CompletionFunc {
	first := complete(1, names...)
	return func(cmd *cobra.Command, _ []string, prefix string) ([]string, cobra.ShellCompDirective) {
		return first(cmd, nil, prefix)
	}
}

// completeRestart completes instances, and a service alone.
func (a *app) completeRestart(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
	if len(args) == 0 {
		return complete(1, a.serviceNames, a.instanceNames)(cmd, nil, prefix)
	}
	return complete(anyNumber, a.instanceNames)(cmd, args, prefix)
}

// completeSpawn completes instances that exist, and services up to the colon for new ones.
func (a *app) completeSpawn(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
	if strings.Contains(prefix, ":") {
		return complete(anyNumber, a.instanceNames)(cmd, args, prefix)
	}
	var out []string
	for _, name := range matching(a.serviceNames(cmd.Context()), nil, prefix) {
		out = append(out, name+":")
	}
	return out, noFiles | cobra.ShellCompDirectiveNoSpace
}

// completeVersion completes the id of an instance of the service in the first argument.
func (a *app) completeVersion(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
	if len(args) == 0 || !api.ValidName(args[0]) {
		return nil, noFiles
	}
	var ids []string
	for _, name := range a.instancesOf(cmd.Context(), args[0]) {
		_, id, _ := strings.Cut(name, ":")
		ids = append(ids, id)
	}
	return matching(ids, nil, prefix), noFiles
}
