package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
)

func (a *app) storageAdoptCommand() *cobra.Command {
	var which leftoverChoice
	var yes bool
	cmd := &cobra.Command{
		Use: "adopt [SERVICE:ID]", Short: "Give an instance its earlier data back",
		Long: `Gives an instance its earlier data back. Such data exist after a lost server has
returned, and after 'ten restore' or 'ten spawn --fresh'. Without arguments the
command lists them.

The instance is stopped meanwhile, and its requests wait. Its present data are
kept, and you can adopt them later. 'ten storage gc --all' removes them.`,
		Example:           "  ten storage adopt\n  ten storage adopt notes:alice\n  ten storage adopt notes:alice --from n2",
		Args:              between(0, 1),
		ValidArgsFunction: complete(1, a.instanceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return a.listAdoptable(cmd.Context(), which)
			}
			return onInstance(func(cmd *cobra.Command, ref api.Ref, _ []string) error { return a.adopt(cmd, ref, which, yes) })(cmd, args)
		},
	}
	a.leftoverFlags(cmd, &which)
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask")
	return cmd
}

// leftoverChoice holds --from and --path.
type leftoverChoice struct{ from, path string }

func (a *app) leftoverFlags(cmd *cobra.Command, c *leftoverChoice) {
	cmd.Flags().StringVar(&c.from, "from", "", "only data on this `server`")
	cmd.Flags().StringVar(&c.path, "path", "", "only data at this `path`, as listed")
	must(cmd.RegisterFlagCompletionFunc("from", completeFlag(a.nodeNames)))
}

// adoptable is [app.leftovers] for those that match the choice and can be adopted.
func (a *app) adoptable(ctx context.Context, c leftoverChoice) ([]*api.Leftover, map[string]string, error) {
	found, names, err := a.leftovers(ctx)
	return slices.DeleteFunc(found, func(l *api.Leftover) bool {
		return !l.Adoptable() || c.from != "" && l.Node != c.from && names[l.Node] != c.from || c.path != "" && l.Path != c.path
	}), names, err
}

func (a *app) listAdoptable(ctx context.Context, which leftoverChoice) error {
	found, names, err := a.adoptable(ctx, which)
	if err != nil {
		return err
	}
	err = printRows(a, found, "nothing lies elsewhere than where its instance is", func(all []*api.Leftover) *table { return a.adoptableTable(all, names) })
	if len(found) > 0 && !a.json {
		a.note("'ten storage adopt SERVICE:ID' has an instance go on with it")
	}
	return err
}

// chooseLeftover returns the instance's one matching leftover, and the name of its node. It lists
// several, and fails.
func (a *app) chooseLeftover(cmd *cobra.Command, ref api.Ref, which leftoverChoice) (*api.Leftover, string, error) {
	found, names, err := a.adoptable(cmd.Context(), which)
	found = slices.DeleteFunc(found, func(l *api.Leftover) bool { return l.Instance != ref.String() })
	switch {
	case err != nil:
		return nil, "", err
	case len(found) == 0:
		return nil, "", api.Errorf(api.CodeNotFound, "no data of %s lie elsewhere, on the servers that can be reached", ref)
	case len(found) == 1:
		return found[0], cmp.Or(names[found[0].Node], found[0].Node), nil
	}
	err = printRows(a, found, "", func(all []*api.Leftover) *table { return a.adoptableTable(all, names) })
	return nil, "", cmp.Or(err, refused(cmd, errors.New("there are several: say which by --from or --path")))
}

// adopt asks before it replaces the data that an instance has by a leftover.
func (a *app) adopt(cmd *cobra.Command, ref api.Ref, which leftoverChoice, yes bool) error {
	l, name, err := a.chooseLeftover(cmd, ref, which)
	if err != nil {
		return err
	}
	if !yes {
		has := ""
		err := a.call(cmd.Context(), "measuring storage", waitTime, func(ctx context.Context, c *client.Client) error {
			now, err := c.Storage(ctx, ref)
			if err == nil {
				has = " (" + roughly(now.Used) + ")"
			}
			if api.CodeOf(err) == api.CodeNotFound {
				return err
			}
			return nil // its server may be down
		})
		if err != nil {
			return err
		}
		if err := a.confirm(cmd, fmt.Sprintf("replace what %s has now%s by %s from %s, last changed %s?",
			ref, has, roughly(l.Size), name, a.changed(l)), yes); err != nil {
			return err
		}
	}
	in, err := fetch(cmd.Context(), a, "moving the data of "+ref.String(), waitTime, func(c *client.Client, ctx context.Context) (*api.Instance, error) {
		return c.AdoptData(ctx, ref, api.DataAdoption{Node: l.Node, Path: l.Path})
	})
	if err != nil {
		return err
	}
	return a.printResult(in, "%s goes on with what it had on %s; what it had until now is kept: 'ten storage adopt' lists it", ref, name)
}

func (a *app) changed(l *api.Leftover) string { return l.ChangedAt.In(a.zone).Format(time.DateTime) }

func (a *app) adoptableTable(all []*api.Leftover, names map[string]string) *table {
	t := &table{columns: []column{
		{title: "INSTANCE", min: 12},
		{title: "SIZE", right: true},
		{title: "CHANGED"},
		{title: "NODE", min: 8},
		{title: "PATH", min: 12, drop: 2},
		{title: "WHY", min: 12, drop: 1},
	}}
	for _, l := range all {
		t.rows = append(t.rows, []string{l.Instance, roughly(l.Size), a.changed(l), cmp.Or(names[l.Node], l.Node), l.Path, l.Reason})
	}
	return t
}

// leftovers returns the data that belong to no instance, on all nodes that can be reached, and the
// names of the nodes by id.
func (a *app) leftovers(ctx context.Context) (found []*api.Leftover, names map[string]string, err error) {
	err = a.call(ctx, "looking for leftovers", waitTime, func(ctx context.Context, c *client.Client) error {
		nodes, err := c.Nodes(ctx)
		if err != nil {
			return err
		}
		names = make(map[string]string, len(nodes))
		for _, n := range nodes {
			if names[n.ID] = n.Name; !n.Reachable() {
				a.tell("warning", fmt.Sprintf("%s is %s and was not asked: it may have other copies, and newer ones", n.Name, n.Status))
			}
		}
		found, err = c.Leftovers(ctx)
		return err
	})
	return found, names, err
}
