package main

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
)

func (a *app) storageDiffCommand() *cobra.Command {
	var from, path string
	cmd := &cobra.Command{
		Use: "diff SERVICE:ID", Short: "Compare an instance's data with a leftover of it",
		Long: `Lists the files that differ between an instance's present data and a leftover
that 'ten storage adopt' could give back. Contents count; times, modes and
owners don't. The instance keeps running.`,
		Example:           "  ten storage diff notes:alice\n  ten storage diff notes:alice --from n2",
		Args:              between(1, 1),
		ValidArgsFunction: complete(1, a.instanceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			ref, err := api.ParseRef(args[0])
			if err != nil {
				return refused(cmd, err)
			}
			found, names, err := a.leftovers(cmd.Context())
			if err != nil {
				return err
			}
			found = slices.DeleteFunc(found, func(l *api.Leftover) bool {
				return l.Instance != ref.String() || !adoptableAt(l, names, from, path)
			})
			switch {
			case len(found) == 0:
				return api.Errorf(api.CodeNotFound, "no data of %s lie elsewhere, on the servers that can be reached", ref)
			case len(found) == 1:
				return a.diffData(cmd.Context(), ref, found[0], cmp.Or(names[found[0].Node], found[0].Node))
			case !a.json:
				err = a.printTable(a.adoptableTable(found, names))
			}
			return cmp.Or(err, refused(cmd, errors.New("there are several: say which by --from or --path")))
		},
	}
	cmd.Flags().StringVar(&from, "from", "", "the leftover on this `server`")
	cmd.Flags().StringVar(&path, "path", "", "the leftover at this `path`, as listed")
	must(cmd.RegisterFlagCompletionFunc("from", completeFlag(a.nodeNames)))
	return cmd
}

// adoptableAt reports whether a leftover can be adopted, and matches --from and --path.
func adoptableAt(l *api.Leftover, names map[string]string, from, path string) bool {
	return l.Adoptable() && (from == "" || l.Node == from || names[l.Node] == from) && (path == "" || l.Path == path)
}

func (a *app) diffData(ctx context.Context, ref api.Ref, l *api.Leftover, node string) error {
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
	a.note("the leftover is %s on %s: 'ten storage adopt %s' swaps the two", l.Path, node, ref)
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
