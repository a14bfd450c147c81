package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
)

func (a *app) planCommand() *cobra.Command {
	var drain, lose []string
	cmd := &cobra.Command{
		Use: "plan [SERVICE|SERVICE:ID]", Short: "Show where instances would go, and why",
		Long: `Shows where the leader would place all instances, those of a service or fleet,
or one instance. It gives the reason for each choice, or says why no node fits.
You may name an instance that does not exist yet. The command changes nothing.
It exits with 1 if an instance has no place, or if --lose leaves no quorum.`,
		Example:           "  ten plan\n  ten plan notes:alice\n  ten plan --drain n2\n  ten plan --lose n2",
		Args:              between(0, 1),
		ValidArgsFunction: complete(1, a.serviceNames, a.instanceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			var result *api.PlanResult
			var names map[string]string
			err := a.call(cmd.Context(), "planning", answerTime, func(ctx context.Context, c *client.Client) error {
				req := api.PlanRequest{Drain: drain, Lose: lose}
				if len(args) > 0 {
					if err := planFor(ctx, c, &req, args[0]); err != nil {
						return err
					}
				}
				var err error
				if result, err = c.Plan(ctx, req); err != nil {
					if len(args) == 0 { // only a node can be missing
						err = lookUp(err, seeNodes)
					}
					return err
				}
				names, err = namesByID(ctx, c)
				return err
			})
			if err != nil {
				return err
			}
			if len(args) > 0 {
				result.Changes = only(result.Changes, args[0])
			}
			if err := a.printPlan(result, names); err != nil {
				return err
			}
			if result.NoQuorum != "" {
				return errors.New("nothing could move or be changed: " + result.NoQuorum)
			}
			if len(lose) > 0 && len(result.Changes) > 0 && !a.json {
				a.note("%s", lossSummary(result.Changes))
			}
			for i := range result.Changes {
				if result.Changes[i].Node == "" {
					return errNoPlace
				}
			}
			return nil
		},
	}
	cmd.Flags().StringSliceVar(&drain, "drain", nil, "as if this `node` were drained")
	must(cmd.RegisterFlagCompletionFunc("drain", completeFlag(a.nodeNames)))
	cmd.Flags().StringSliceVar(&lose, "lose", nil, "as if this `node` were lost")
	must(cmd.RegisterFlagCompletionFunc("lose", completeFlag(a.nodeNames)))
	return cmd
}

// lossSummary counts what becomes of the instances.
func lossSummary(changes []api.Decision) string {
	var move, wait, stay, unfit int
	for _, d := range changes {
		switch {
		case d.Waits:
			wait++
		case d.Node == "":
			unfit++
		case d.Node == d.From:
			stay++
		default:
			move++
		}
	}
	text := fmt.Sprintf("%d would move", move)
	if wait > 0 {
		text += fmt.Sprintf(", %d would wait for the data", wait)
	}
	if stay > 0 {
		text += fmt.Sprintf(", %d would stay", stay)
	}
	switch {
	case unfit > 0:
		text += fmt.Sprintf(", %d would fit nowhere", unfit)
	case wait+stay == 0:
		text += ", all fit"
	}
	return text
}

// planFor fills the request with the service, instance or fleet of that name.
func planFor(ctx context.Context, c *client.Client, req *api.PlanRequest, name string) error {
	if !strings.Contains(name, ":") {
		s, err := c.Service(ctx, name)
		req.Service = s
		return err
	}
	ref, err := api.ParseRef(name)
	if err != nil {
		return err
	}
	in, err := c.Instance(ctx, ref)
	if api.CodeOf(err) == api.CodeNotFound {
		fleet, fleetErr := c.Fleet(ctx, ref)
		switch {
		case fleetErr == nil:
			req.Fleet = fleet
			return nil
		case api.CodeOf(fleetErr) != api.CodeNotFound:
			return fleetErr
		}
		in, err = &api.Instance{Service: ref.Service, ID: ref.ID, Source: api.SourceAPI}, nil
		in.SetDefaults()
	}
	if err != nil {
		return err
	}
	req.Instances = []*api.Instance{in}
	return nil
}

// only returns the decisions about the service, instance or fleet of that name.
func only(all []api.Decision, name string) []api.Decision {
	out := []api.Decision{}
	for _, d := range all {
		ref := d.Ref.String()
		if ref == name || d.Ref.Service == name || memberOf(ref, name) {
			out = append(out, d)
		}
	}
	return out
}

// memberOf reports whether an instance has the name of a fleet's member.
func memberOf(ref, fleet string) bool {
	number, ok := strings.CutPrefix(ref, fleet+"-")
	return ok && number != "" && strings.Trim(number, "0123456789") == ""
}

// namesByID returns the names of the nodes by id.
func namesByID(ctx context.Context, c *client.Client) (map[string]string, error) {
	nodes, err := c.Nodes(ctx)
	if err != nil {
		return nil, err
	}
	names := make(map[string]string, len(nodes))
	for _, n := range nodes {
		names[n.ID] = n.Name
	}
	return names, nil
}

func (a *app) printPlan(p *api.PlanResult, names map[string]string) error {
	if a.json {
		return a.printJSON(p)
	}
	if len(p.Changes) == 0 {
		a.note("nothing would change")
		return nil
	}
	name := func(id string) string {
		if n, ok := names[id]; ok {
			return n
		}
		return id
	}
	t := &table{columns: []column{
		{title: "INSTANCE", min: 12},
		{title: "FROM", min: 6, optional: true, drop: 1},
		{title: "TO", min: 7, color: placeStyle},
		{title: "WHY", min: 30},
	}}
	for i := range p.Changes {
		d := &p.Changes[i]
		from, to := name(d.From), name(d.Node)
		switch d.Node {
		case "":
			to = nowhere
		case d.From:
			to = "stays"
		}
		t.rows = append(t.rows, []string{d.Ref.String(), from, to, d.Reason})
	}
	if err := a.printTable(t); err != nil {
		return err
	}
	return a.printExclusions(p.Changes)
}

// printExclusions prints in full what excludes every node for an instance, and what an instance waits
// for. Instances with the same reason share a line.
func (a *app) printExclusions(changes []api.Decision) error {
	groups := map[string][]string{} // instances, by what excludes them
	var order []string
	for i := range changes {
		d := &changes[i]
		var why string
		switch {
		case d.Waits && a.screen.out: // the table cuts off what to do
			why = d.Reason
		case d.Node == "" && len(d.Excluded) > 0:
			why = "excluded by " + d.Exclusions()
		default:
			continue
		}
		if groups[why] == nil {
			order = append(order, why)
		}
		groups[why] = append(groups[why], d.Ref.String())
	}
	for _, why := range order {
		who := groups[why][0]
		if n := len(groups[why]) - 1; n > 0 {
			who += fmt.Sprintf(" and %d more", n)
		}
		text := wrap(cleanText(who+": "+why), a.tableWidth(), "", "  ")
		if err := a.printf("\n%s\n", text); err != nil {
			return err
		}
	}
	return nil
}

const nowhere = "nowhere"

func placeStyle(place string) string {
	if place == nowhere {
		return styleRed
	}
	return ""
}

var errNoPlace = &toldError{errors.New("an instance has no place")}
