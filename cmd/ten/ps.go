package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
)

func (a *app) psCommand() *cobra.Command {
	var all, watch bool
	var node string
	cmd := &cobra.Command{
		Use: "ps [SERVICE[:ID]]", Short: "List the instances that run or have failed",
		Long: `Lists the instances that run or have failed. --all adds the sleeping and stopped
ones.

STATE is "lost" if the node is down, "unknown" if the last report is too old,
and "waiting" if no node can run the instance.`,
		Example:           "  ten ps\n  ten ps notes --all\n  ten ps --watch",
		Args:              between(0, 1),
		ValidArgsFunction: complete(1, a.serviceNames, a.instanceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			q := client.InstanceQuery{Live: !all, Node: node}
			var id string
			if len(args) > 0 {
				q.Service, id, _ = strings.Cut(args[0], ":")
			}
			if watch {
				return a.watchInstances(cmd.Context(), q, id)
			}
			var list, stranded []*api.Instance
			var names map[string]string
			var rolling []*api.Service
			err := a.call(cmd.Context(), "listing instances", answerTime, func(ctx context.Context, c *client.Client) (err error) {
				if list, stranded, err = withFailed(ctx, c, q); err == nil {
					list = withID(list, id)
					names = a.nodesOf(ctx, c, list)
				}
				if names != nil {
					a.addFailovers(list, replicasOf(ctx, c))
				}
				if err == nil && !a.json {
					rolling = rollouts(ctx, c, q.Service)
				}
				return err
			})
			if err != nil {
				return err
			}
			a.noteRollouts(rolling)
			defer a.noteStranded(withID(stranded, id))
			defer a.noteFailed(list)
			return a.printInstances(list, q, names)
		},
	}
	cmd.Flags().BoolVarP(&all, "all", "a", false, "also list sleeping and stopped instances")
	cmd.Flags().StringVar(&node, "node", "", "only those on this `node`")
	must(cmd.RegisterFlagCompletionFunc("node", completeFlag(a.nodeNames)))
	cmd.Flags().BoolVarP(&watch, "watch", "w", false, "show every change until Ctrl-C")
	return cmd
}

// withFailed lists instances. A query for the live ones also returns the failed ones, and apart
// from them the stranded ones.
func withFailed(ctx context.Context, c *client.Client, q client.InstanceQuery) (list, stranded []*api.Instance, err error) {
	if !q.Live {
		list, err = c.Instances(ctx, q)
		return list, nil, err
	}
	// Thousands may sleep, so the whole list is fetched only if it may hold such an instance.
	t, err := c.Telemetry(ctx)
	if _, answered := errors.AsType[*api.Error](err); err != nil && !answered || api.CodeOf(err) == api.CodeUnauthenticated {
		return nil, nil, err
	}
	q.Live = err == nil && t.ByState[api.StateFailed] == 0 && t.Stranded == 0
	list, err = c.Instances(ctx, q)
	stranded = slices.DeleteFunc(slices.Clone(list), func(in *api.Instance) bool { return !in.Stranded() })
	return slices.DeleteFunc(list, atRest), stranded, err
}

// atRest reports whether only --all shows an instance.
func atRest(in *api.Instance) bool {
	return !in.State().Live() && in.State() != api.StateFailed && in.Standing() != string(api.TroubleWaiting)
}

// noteFailed names the commands for the first failed instance of a list.
func (a *app) noteFailed(list []*api.Instance) {
	i := slices.IndexFunc(list, func(in *api.Instance) bool { return in.State() == api.StateFailed })
	if i >= 0 && !a.json {
		a.note("'ten logs %[1]s' shows what it printed; 'ten start %[1]s' tries again", cleanText(list[i].Ref().String()))
	}
}

// withID returns the instances with this id, or all for none.
func withID(list []*api.Instance, id string) []*api.Instance {
	if id == "" {
		return list
	}
	return slices.DeleteFunc(list, func(in *api.Instance) bool { return in.ID != id })
}

// nodesOf returns the names of the nodes by id. It returns nil if there is only one: then the table
// needs no column for them. A caller that may not list the nodes sees ids.
func (a *app) nodesOf(ctx context.Context, c *client.Client, list []*api.Instance) map[string]string {
	if a.json || len(list) == 0 {
		return nil
	}
	if names, err := namesByID(ctx, c); err == nil {
		if len(names) < 2 {
			return nil
		}
		return names
	}
	for _, in := range list {
		if in.Node != list[0].Node {
			return map[string]string{}
		}
	}
	return nil
}

func (a *app) printInstances(list []*api.Instance, q client.InstanceQuery, nodes map[string]string) error {
	if a.json {
		return printList(a, list)
	}
	if len(list) == 0 {
		if q.Live {
			a.note("nothing runs; 'ten ps --all' also shows what sleeps")
		} else {
			a.note("no instances")
		}
		return nil
	}
	return a.printTable(a.instanceTable(list, nodes))
}

func (a *app) instanceTable(list []*api.Instance, nodes map[string]string) *table {
	t := &table{columns: []column{
		{title: "INSTANCE", min: 12},
		{title: "NODE", min: 8, drop: 2, optional: true},
		{title: "STATE", color: stateStyle},
		{title: "WEIGHT", right: true, drop: 3},
		{title: "RESTARTS", right: true, drop: 4},
		{title: "SINCE", right: true, drop: 1},
		{title: "PID", right: true, drop: 5, optional: true},
		{title: "ENDPOINT", min: 15, drop: 6, optional: true},
		{title: "REASON", min: 10, optional: true},
	}}
	for _, in := range list {
		o := in.Observed
		if o == nil {
			o = &api.Observed{}
		}
		var since, pid, endpoint, node string
		if nodes != nil {
			node = cmp.Or(nodes[in.Node], in.Node)
		}
		if !o.Since.IsZero() {
			since = ago(a.now().Sub(o.Since))
		}
		alive := in.State().Live() && o.Trouble == ""
		if o.PID > 0 && alive {
			pid = strconv.Itoa(o.PID)
		}
		if o.Endpoint != nil && alive {
			endpoint = o.Endpoint.Address
		}
		t.rows = append(t.rows, []string{
			in.Ref().String(), node, in.Standing(), strconv.Itoa(in.EffectiveWeight()),
			strconv.Itoa(o.Restarts), since, pid, endpoint, cmp.Or(withNames(o.Reason, nodes), limitsMet(o)),
		})
	}
	return t
}

// withNames replaces the ids of nodes in a text by their names.
func withNames(text string, nodes map[string]string) string {
	for id, name := range nodes {
		text = strings.ReplaceAll(text, id, name)
	}
	return text
}

// limitsMet names the limits that hold a running program back.
func limitsMet(o *api.Observed) string {
	var met []string
	if o.OOMKills > 0 {
		met = append(met, "memory_limit")
	}
	if o.PidsRefused > 0 {
		met = append(met, "pids_limit")
	}
	if o.Throttled {
		met = append(met, "cpu_limit")
	}
	if len(met) == 0 {
		return ""
	}
	return "has met its " + strings.Join(met, ", ")
}

// stateStyle returns the colour of a state: the more attention it needs, the stronger.
func stateStyle(state string) string {
	switch api.State(state) {
	case api.StateRunning:
		return styleGreen
	case api.State(api.TroubleLost):
		return styleRed
	case api.State(api.TroubleUnknown), api.State(api.TroubleWaiting), api.StateDegraded, api.StateStarting, api.StateBackoff, api.StateStopping, api.StatePending:
		return styleYellow
	case api.StateUnhealthy, api.StateFailed:
		return styleRed
	default:
		return styleDim
	}
}

// redrawPause keeps the list of a busy server from flickering.
const redrawPause = 250 * time.Millisecond

// watchInstances prints the list again after every change: in place on a terminal, one array a line
// with --json, else one table after the other.
func (a *app) watchInstances(ctx context.Context, q client.InstanceQuery, id string) error {
	c, err := a.connect()
	if err != nil {
		return err
	}
	defer c.Close()
	var last string
	var names map[string]string
	for list, err := range c.WatchInstances(ctx, client.InstanceQuery{Service: q.Service, Node: q.Node}) {
		if err != nil {
			return err
		}
		if list = withID(list, id); q.Live {
			list = slices.DeleteFunc(list, atRest)
		}
		if slices.ContainsFunc(list, func(in *api.Instance) bool { return names[in.Node] == "" }) {
			names = a.nodesOf(ctx, c, list)
		}
		a.noteAge(c)
		if err := a.showChange(list, q, names, &last); err != nil {
			return err
		}
		ticks, stop := a.tick(redrawPause)
		select {
		case <-ticks:
		case <-ctx.Done():
		}
		stop()
	}
	return ctx.Err()
}

func (a *app) showChange(list []*api.Instance, q client.InstanceQuery, names map[string]string, last *string) error {
	if list == nil {
		list = []*api.Instance{}
	}
	// The change may be about other instances.
	b, err := json.Marshal(list)
	if err != nil {
		return fmt.Errorf("encode output: %w", err)
	}
	first, same := *last == "", *last == string(b)
	if same {
		return nil
	}
	*last = string(b)
	switch {
	case a.json:
		return a.printJSONLine(list)
	case a.screen.out:
		if err := a.printf("\x1b[H\x1b[2J"); err != nil { // home, clear
			return err
		}
	case !first:
		if err := a.printf("\n"); err != nil {
			return err
		}
	}
	return a.printInstances(list, q, names)
}
