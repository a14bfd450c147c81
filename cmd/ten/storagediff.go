package main

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
)

func (a *app) storageDiffCommand() *cobra.Command {
	var which leftoverChoice
	cmd := &cobra.Command{
		Use: "diff SERVICE:ID", Short: "Compare an instance's data with a leftover of it",
		Long: `Lists the files that differ between an instance's present data and a leftover
that 'ten storage adopt' could give back. Contents count; times, modes and
owners don't. The instance keeps running.`,
		Example:           "  ten storage diff notes:alice\n  ten storage diff notes:alice --from n2",
		Args:              between(1, 1),
		ValidArgsFunction: complete(1, a.instanceNames),
		RunE: onInstance(func(cmd *cobra.Command, ref api.Ref, _ []string) error {
			l, node, err := a.chooseLeftover(cmd, ref, which)
			if err != nil {
				return err
			}
			return a.diffData(cmd.Context(), ref, l, node, which)
		}),
	}
	a.leftoverFlags(cmd, &which)
	return cmd
}

func (a *app) diffData(ctx context.Context, ref api.Ref, l *api.Leftover, node string, which leftoverChoice) error {
	all, err := fetch(ctx, a, "comparing the data of "+ref.String(), waitTime, func(c *client.Client, ctx context.Context) ([]*api.DataDifference, error) {
		return c.DiffData(ctx, ref, l.Node, l.Path)
	})
	switch {
	case err != nil:
		return err
	case a.json:
		return printList(a, all)
	case len(all) == 0:
		a.note("the leftover %s on %s has the same files as %s", l.Path, node, ref)
		return nil
	}
	t := &table{columns: []column{{title: "PATH", min: 12}, {title: "PRESENT"}, {title: "LEFTOVER"}}}
	for _, d := range all {
		t.rows = append(t.rows, []string{d.Path, a.dataFile(d.Present), a.dataFile(d.Leftover)})
	}
	if err := a.printTable(t); err != nil {
		return err
	}
	flags := "--from " + node // the command must find this copy, also after a server has come back
	if which.path != "" {
		flags += " --path " + l.Path
	}
	a.note("the leftover is %s on %s: 'ten storage adopt %s %s' swaps the two", l.Path, node, ref, flags)
	return nil
}

func (a *app) dataFile(f *api.DataFile) string {
	if f == nil {
		return "missing"
	}
	what := f.Type
	if what == "file" {
		what = roughly(f.Size)
	}
	return f.ChangedAt.In(a.zone).Format(time.DateTime) + " " + what
}
