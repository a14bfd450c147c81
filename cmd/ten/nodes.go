package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
)

func (a *app) nodesCommand() *cobra.Command {
	return &cobra.Command{
		Use: "nodes", Short: "List the servers of the cluster",
		Long: `Lists the servers of the cluster. Each row has the server's role, its status,
the number of changes that it is behind, and its number of instances.`,
		Example: "  ten nodes\n  ten nodes --json | jq -r '.[] | select(.status == \"down\") | .name'",
		Args:    between(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			status, err := fetch(cmd.Context(), a, "listing nodes", answerTime, (*client.Client).Cluster)
			switch {
			case err != nil:
				return err
			case a.json:
				return printList(a, status.Members)
			}
			a.noteSpare(status)
			return a.printTable(a.nodeTable(status))
		},
	}
}

// noteSpare says whether a server may be stopped now, for a rolling reboot for instance.
func (a *app) noteSpare(s *api.ClusterStatus) {
	if len(s.Members) < 3 || s.Leader == "" || s.Stale {
		return
	}
	voters, well := 0, 0
	var missing []string
	for i := range s.Members {
		m := &s.Members[i]
		if m.Role.Votes() {
			voters++
		}
		switch {
		case !m.Reachable() || m.Index == 0 || m.Behind != "":
			missing = append(missing, cleanText(m.Name))
		case m.Role.Votes():
			well++
		}
	}
	waits := ""
	if len(missing) > 0 {
		waits = ": " + strings.Join(missing, ", ") + " is missing"
		if len(missing) > 1 {
			waits = ": " + strings.Join(missing, ", ") + " are missing"
		}
	}
	switch {
	case well > voters/2+1 && waits == "":
		a.note("any one server may be stopped now")
	case well > voters/2+1:
		a.note("wait before you stop a server%s; one more could be lost", waits)
	case well == voters && waits == "":
		a.note("wait before you stop a server: there are too few votes yet")
	default:
		a.note("stop no voting server now%s, and without another nothing can be changed", waits)
	}
}

// nameOf returns the name of a node, its id if it is not known.
func nameOf(members []api.Member, id string) string {
	for i := range members {
		if members[i].ID == id {
			return members[i].Name
		}
	}
	return id
}

func (a *app) nodeTable(s *api.ClusterStatus) *table {
	t := &table{columns: []column{
		{title: "NODE", min: 10},
		{title: "ROLE", drop: 3},
		{title: "STATUS", color: nodeStyle},
		{title: "INSTANCES", right: true, drop: 2},
		{title: "LAG", right: true, drop: 6},
		{title: "VERSION", min: 8, drop: 7, optional: true},
		{title: "ZONE", min: 8, drop: 5, optional: true},
		{title: "ADDRESS", min: 15, drop: 4, optional: true},
		{title: "WHY", min: 40, optional: true},
	}}
	for i := range s.Members {
		m := &s.Members[i]
		lag := "?"
		if m.Index > 0 {
			lag = strconv.FormatUint(m.Lag, 10)
		}
		role := string(m.Role)
		if m.Role == api.MemberNone {
			role = "-"
		}
		status, why := a.nodeStatus(m)
		if s.Stale && m.ID != s.Node && m.Reachable() { // as the last leader saw it
			status = string(api.TroubleUnknown)
			why = join(": ", "gossip says "+m.Gossip, m.GossipReason)
		}
		t.rows = append(t.rows, []string{
			m.Name, role, status, strconv.Itoa(m.Instances), lag, m.Version, zoneOf(&m.Node), m.PeerAddress, why,
		})
	}
	return t
}

// nodeStatus returns the status of a node as one word, and the reason if it is not up.
func (a *app) nodeStatus(m *api.Member) (word, why string) {
	gone := m.Gossip == "suspect" || m.Gossip == "dead"
	suspected := gone && m.Index == 0 // a node with an index has just answered: gossip learns of a return later
	switch {
	case m.Status == api.NodeDown:
		why = m.StatusReason
		if left := m.Deadline.Sub(a.now()); left > 0 && m.Instances > 0 {
			why = join("; ", why, "its instances are replaced in "+ago(left))
		}
		return "down", why
	case m.Status == api.NodeLeft:
		return "left", join("; ", m.StatusReason, "expected back")
	case m.Behind != "":
		return "behind", m.Behind
	case m.Eligibility != api.EligibilityEligible && m.Eligibility != "":
		word = string(m.Eligibility)
	case suspected:
		word = "suspected"
	default:
		word = "up"
	}
	switch {
	case suspected:
		why = join(": ", "gossip says "+m.Gossip, m.GossipReason)
	case gone:
		why = join(": ", "answers, though gossip still says "+m.Gossip, m.GossipReason)
	default:
		why = m.GossipReason
	}
	return word, join("; ", m.ClockFault, why)
}

// join joins the texts that are not empty.
func join(by string, texts ...string) string {
	out := ""
	for _, s := range texts {
		switch {
		case s == "":
		case out == "":
			out = s
		default:
			out += by + s
		}
	}
	return out
}

func zoneOf(n *api.Node) string { return join("/", n.Region, n.Zone) }

func nodeStyle(word string) string {
	switch word {
	case "up":
		return styleGreen
	case "down":
		return styleRed
	case "suspected", "draining", "left", "unknown", "behind":
		return styleYellow
	default:
		return styleDim
	}
}

func (a *app) nodeCommand() *cobra.Command {
	return group(&cobra.Command{Use: "node", Short: "Drain, cordon, remove or promote a server of the cluster"},
		a.nodeDrainCommand(),
		a.eligibilityCommand("cordon", "Give a node no new instances", "Gives a node no new instances. Those that it has stay.",
			api.EligibilityCordoned, "%s gets no new instances"),
		a.eligibilityCommand("uncordon", "Let a node have instances again", "Lets a node that was cordoned or drained have instances again. Instances that have moved away stay where they are.",
			api.EligibilityEligible, "%s gets instances again"),
		a.nodePromoteCommand(), a.nodeRemoveCommand())
}

func (a *app) eligibilityCommand(use, short, long string, e api.Eligibility, said string) *cobra.Command {
	return &cobra.Command{
		Use: use + " NODE", Short: short, Long: long,
		Example:           "  ten node " + use + " n2",
		Args:              between(1, 1),
		ValidArgsFunction: complete(1, a.nodeNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			n, err := a.setEligibility(cmd.Context(), args[0], e)
			if err != nil {
				return err
			}
			return a.printResult(n, said, n.Name)
		},
	}
}

func (a *app) setEligibility(ctx context.Context, node string, e api.Eligibility) (*api.Node, error) {
	n, err := fetch(ctx, a, "changing "+node, answerTime, func(c *client.Client, ctx context.Context) (*api.Node, error) {
		return c.SetEligibility(ctx, node, e, nil)
	})
	return n, lookUp(err, seeNodes)
}

// Hints at the commands that list names.
const (
	seeNodes      = "'ten nodes' lists the nodes"
	seeFleets     = "'ten fleet ls' lists the fleets, 'ten service list' the services"
	seeRoutes     = "'ten routes ls' lists the routes"
	seeJoinTokens = "'ten join-token ls' lists the join tokens" //nolint:gosec // no credential
)

// lookUp adds a hint to an error about a name that does not exist.
func lookUp(err error, hint string) error {
	if api.CodeOf(err) == api.CodeNotFound {
		return &hintError{err: err, hint: hint}
	}
	return err
}

func (a *app) nodePromoteCommand() *cobra.Command {
	return &cobra.Command{
		Use: "promote NODE", Short: "Give a node a vote",
		Long: `Gives a node a vote in the cluster. The number of votes stays odd, so another
node may lose its vote. A healthy node gets a vote automatically when the
cluster needs one.`,
		Example:           "  ten node promote n4",
		Args:              between(1, 1),
		ValidArgsFunction: complete(1, a.nodeNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			m, err := fetchWith(cmd.Context(), a, "promoting "+args[0], answerTime, (*client.Client).Promote, args[0])
			if err != nil {
				return lookUp(err, seeNodes)
			}
			return a.printResult(m, "%s has a vote", m.Name)
		},
	}
}

func (a *app) nodeRemoveCommand() *cobra.Command {
	var yes, force bool
	cmd := &cobra.Command{
		Use: "remove NODE", Aliases: []string{"rm"}, Short: "Take a node out of the cluster for good",
		Long: `Takes a node out of the cluster for good. It can join again only with an empty
data directory. If the node is up and has instances, drain it first or use
--force. The data on the node are lost. The command names the affected instances
before it asks, and they start empty elsewhere. An instance with a replica goes
on from that instead.`,
		Example:           "  ten node drain n3 && ten node remove n3\n  ten node remove n3 --force   # it will never come back",
		Args:              between(1, 1),
		ValidArgsFunction: complete(1, a.nodeNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			at, err := fetch(cmd.Context(), a, "looking for data on "+args[0], answerTime, func(c *client.Client, ctx context.Context) (dataAtStake, error) {
				return dataOn(ctx, c, args[0])
			})
			if err != nil {
				return lookUp(err, seeNodes)
			}
			question := fmt.Sprintf("remove node %s from the cluster for good?", args[0])
			if losing := slices.Concat(at.lost, at.risked); len(losing) > 0 {
				question = fmt.Sprintf("remove node %s for good, with all that is stored on it of %s?", args[0], someOf(losing))
			}
			if err := a.confirm(cmd, question, yes); err != nil {
				return err
			}
			err = a.call(cmd.Context(), "removing "+args[0], waitTime, func(ctx context.Context, c *client.Client) error {
				return c.RemoveNode(ctx, args[0], force)
			})
			if err != nil || a.json {
				return lookUp(err, seeNodes)
			}
			err = a.printf("%s is removed\n", cleanText(args[0]))
			for _, line := range at.outcome() {
				err = cmp.Or(err, a.printf("%s\n", cleanText(line)))
			}
			return err
		},
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask")
	cmd.Flags().BoolVar(&force, "force", false, "remove the node even if it is up and has instances")
	return cmd
}

// someOf names the first few.
func someOf(names []string) string {
	const few = 5
	if len(names) <= few {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:few], ", "), len(names)-few)
}
