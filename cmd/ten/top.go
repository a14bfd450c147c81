package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
)

// topOrder is a way to sort. Its key is the first letter of its name. The highest value comes first.
type topOrder struct {
	name  string
	value func(*api.InstanceUsage) float64
}

var topOrders = []topOrder{
	{"cpu", func(u *api.InstanceUsage) float64 { return u.CPU }},
	{"memory", func(u *api.InstanceUsage) float64 { return float64(u.Memory) }},
	{"disk", func(u *api.InstanceUsage) float64 { return float64(u.Disk) }},
	{"requests", func(u *api.InstanceUsage) float64 { return float64(u.Requests) }},
	{"errors", func(u *api.InstanceUsage) float64 { return float64(u.Errors) }},
	{"name", func(*api.InstanceUsage) float64 { return 0 }},
}

func (o topOrder) compare(a, b *api.InstanceUsage) int {
	if c := cmp.Compare(o.value(b), o.value(a)); c != 0 {
		return c
	}
	if o.name != "name" && a.Memory != b.Memory { // awake ones before sleepers
		return cmp.Compare(b.Memory, a.Memory)
	}
	return cmp.Or(cmp.Compare(a.Service, b.Service), cmp.Compare(a.ID, b.ID))
}

func (o topOrder) sort(u *api.Usage) {
	slices.SortFunc(u.Instances, func(a, b api.InstanceUsage) int { return o.compare(&a, &b) })
}

func (a *app) topCommand() *cobra.Command {
	var by string
	var names []string
	for _, o := range topOrders {
		names = append(names, o.name)
	}
	cmd := &cobra.Command{
		Use: "top [SERVICE]", Short: "Show what servers and instances use",
		Long: `Shows the CPU, memory, disk and requests of servers and instances. An instance's
CPU is 100% for one busy processor. REQUESTS and ERRORS count the last five
minutes. Errors are answers with a 5xx, from a program or in its place.

In a terminal the figures are live. The keys c, m, d, r, e and n sort the
instances, and q ends. In a pipe, or with --json, they are printed once.`,
		Example:           "  ten top\n  ten top notes --sort disk\n  ten top --sort errors | head",
		Args:              between(0, 1),
		ValidArgsFunction: complete(1, a.serviceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			at := slices.Index(names, strings.ToLower(by))
			if at < 0 {
				return &usageError{cmd: cmd.CommandPath(), err: &api.FieldError{Field: "--sort", Got: by, Want: "one of " + strings.Join(names, ", ")}}
			}
			return a.top(cmd.Context(), strings.Join(args, ""), topOrders[at])
		},
	}
	cmd.Flags().StringVar(&by, "sort", "cpu", "the `order`: "+strings.Join(names, ", "))
	must(cmd.RegisterFlagCompletionFunc("sort", cobra.FixedCompletions(names, cobra.ShellCompDirectiveNoFileComp)))
	return cmd
}

func (a *app) top(ctx context.Context, service string, order topOrder) error {
	var u *api.Usage
	err := a.call(ctx, "measuring", answerTime, func(ctx context.Context, c *client.Client) (err error) {
		if u, err = usageOf(ctx, c, service); err != nil || service == "" || len(u.Instances) > 0 {
			return err
		}
		if _, err := c.Service(ctx, service); api.CodeOf(err) != api.CodeForbidden { // a tenant can't ask
			return err
		}
		return nil
	})
	if err != nil {
		return err
	}
	order.sort(u)
	switch {
	case a.json:
		return a.printJSON(u)
	case a.screen.out && a.getenv("TERM") != "dumb":
		return a.topLive(ctx, &topScreen{service: service, order: order, usage: u, colors: a.colors()})
	}
	if len(u.Silent) > 0 {
		a.note("%s", silentText(u))
	}
	if len(u.Instances) == 0 {
		defer a.note("there are no instances to show")
	}
	return writeTop(a.stdout, u, len(u.Nodes), len(u.Instances), a.tableWidth(), false)
}

// usageOf returns the usage with the instances and revisions of one service; "" is all.
func usageOf(ctx context.Context, c *client.Client, service string) (*api.Usage, error) {
	u, err := c.Usage(ctx)
	if err == nil && service != "" {
		u.Instances = slices.DeleteFunc(u.Instances, func(i api.InstanceUsage) bool { return i.Service != service })
		u.Revisions = slices.DeleteFunc(u.Revisions, func(r api.RevisionUsage) bool { return r.Service != service })
	}
	return u, err
}

func silentText(u *api.Usage) string {
	return "no answer from " + cleanText(strings.Join(u.Silent, ", ")) + ": the figures and instances there are missing"
}

// writeTop writes the first servers and the first instances.
func writeTop(w io.Writer, u *api.Usage, servers, instances, width int, colors bool) error {
	if servers > 0 {
		if err := serversTop(u.Nodes[:servers]).write(w, width, colors); err != nil {
			return err
		}
	}
	if instances == 0 {
		return nil
	}
	if servers > 0 {
		fmt.Fprintln(w)
	}
	return instancesTop(u.Instances[:instances], u.Nodes).write(w, width, colors)
}

func topColumns(first ...column) []column {
	return append(first,
		column{title: "CPU", right: true},
		column{title: "MEMORY", right: true},
		column{title: "DISK", right: true, color: fullStyle},
		column{title: "REQ/S", right: true, drop: 3},
		column{title: "REQUESTS", right: true, drop: 2},
		column{title: "ERRORS", right: true, drop: 1, color: func(cell string) string {
			if cell == "0" {
				return ""
			}
			return styleRed
		}})
}

func serversTop(nodes []api.NodeUsage) *table {
	t := &table{columns: topColumns(column{title: "SERVER", min: 8})}
	for _, n := range nodes {
		row := []string{n.Name, fmt.Sprintf("%.1f/%d", n.CPU, n.CPUs), shareOf(n.Memory, n.MemoryTotal), shareOf(n.Disk, n.DiskTotal)}
		t.rows = append(t.rows, append(row, trafficCells(n.Rate, n.Traffic)...))
	}
	return t
}

func instancesTop(list []api.InstanceUsage, nodes []api.NodeUsage) *table {
	names := map[string]string{}
	for _, n := range nodes {
		names[n.ID] = n.Name
	}
	t := &table{columns: topColumns(column{title: "INSTANCE", min: 12}, column{title: "SERVER", min: 6, optional: true, drop: 4})}
	for _, u := range list {
		cpu, memory := "-", "-" // it has no process
		if u.Memory > 0 {
			cpu, memory = fmt.Sprintf("%.0f%%", 100*u.CPU), shareOf(u.Memory, u.MemoryLimit)
		}
		row := []string{u.Service + ":" + u.ID, names[u.Node], cpu, memory, shareOf(u.Disk, u.Quota)}
		t.rows = append(t.rows, append(row, trafficCells(u.Rate, u.Traffic)...))
	}
	return t
}

func trafficCells(rate float64, t api.Traffic) []string {
	return []string{fmt.Sprintf("%.1f", rate), strconv.FormatUint(t.Requests, 10), strconv.FormatUint(t.Errors, 10)}
}

// shareOf returns a size, with its share of a limit if there is one.
func shareOf(used, limit api.Size) string {
	if limit <= 0 {
		return roughly(used)
	}
	return fmt.Sprintf("%s (%d%%)", roughly(used), int(100*float64(used)/float64(limit)))
}

// fullStyle colours a cell of shareOf. The rest of a quota that is 99 % full is too small to be used.
func fullStyle(cell string) string {
	_, share, _ := strings.Cut(strings.TrimSuffix(cell, "%)"), "(")
	switch percent, _ := strconv.Atoi(share); {
	case percent >= 99:
		return styleRed
	case percent >= 80:
		return styleYellow
	default:
		return ""
	}
}
