package main

import (
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
)

func (a *app) clusterCommand() *cobra.Command {
	snapshot := group(&cobra.Command{Use: "snapshot", Short: "Save, restore or look into a copy of the whole state"},
		a.snapshotSaveCommand(), a.snapshotRestoreCommand(), a.snapshotInspectCommand())
	return alone(&cobra.Command{
		Use: "cluster", Short: "Show the cluster; save, restore and recover its state",
		Long:    `Shows the cluster's leader, its members, and how many of them may fail.`,
		Example: "  ten cluster\n  ten cluster snapshot save backup.snapshot",
		Args:    between(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			status, err := fetch(cmd.Context(), a, "asking for the cluster", answerTime, (*client.Client).Cluster)
			if err != nil {
				return err
			}
			return a.printCluster(status)
		},
	}, snapshot, a.recoverCommand(), a.caCommand())
}

func (a *app) printCluster(s *api.ClusterStatus) error {
	if a.json {
		return a.printJSON(s)
	}
	up, voters, voting, instances := 0, 0, 0, 0
	for i := range s.Members {
		m := &s.Members[i]
		if m.Role.Votes() {
			voters++
		}
		if m.Reachable() {
			up++
			if m.Role.Votes() {
				voting++
			}
		}
		instances += m.Instances
	}
	leader := "none"
	if s.Leader != "" {
		leader = nameOf(s.Members, s.Leader)
	}
	nodes, left := fmt.Sprintf("%d of %d are up, %d of %d that vote", up, len(s.Members), voting, voters), spare(voters, voting)
	if s.Stale { // the members are as the last leader saw them
		nodes, left = fmt.Sprintf("%d, %d of them vote; which are up is not known", len(s.Members), voters), "nothing can be changed until there is a leader"
	}
	return a.printPairs(10, [][2]string{
		{"id", s.ID},
		{"leader", leader},
		{"nodes", nodes},
		{"spare", left},
		{"instances", strconv.Itoa(instances)},
		{"index", strconv.FormatUint(s.Index, 10)},
	})
}

// spare tells how many more voting nodes may fail.
func spare(voters, up int) string {
	switch left := up - (voters/2 + 1); {
	case voters == 0:
		return ""
	case left < 0:
		return fmt.Sprintf("most voting nodes are missing: nothing can be changed until %d more are back", -left)
	case left == 0:
		return "no voting node more may fail"
	case left == 1:
		return "one voting node more may fail"
	default:
		return fmt.Sprintf("%d voting nodes more may fail", left)
	}
}

func (a *app) recoverCommand() *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use: "recover", Short: "Restart the cluster from one server after most are lost",
		Long: `Makes the server on this machine the only member of its cluster. Use it when
most voting servers are lost for good, so that the rest can't elect a leader.
Stop 'ten serve' on the server with the newest state, and run the command on
that ONE server. It shows its plan, asks, and backs up the files that it
changes.

The other remaining servers must join again. First move raft, node.json and
secret out of .ten in their data directories. Leave the rest, which holds the
data of instances.

Do not use it for servers that are only cut off. When they reach this server
again, they stop their programs and end. The changes that they accepted
meanwhile are lost.`,
		Example: "  ten cluster recover --data-dir /var/lib/tenement",
		Args:    between(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			dir, err := a.localDirectory(cmd, a.hooks.Recover != nil)
			if err != nil {
				return err
			}
			preview, err := a.hooks.Recover(dir, true)
			if err != nil {
				return localError(err)
			}
			if !a.json {
				if err := a.printRecovery(preview); err != nil {
					return err
				}
			}
			if err := a.confirm(cmd, "make this server a cluster of its own?", yes); err != nil {
				return err
			}
			done, err := a.hooks.Recover(dir, false)
			switch {
			case err != nil:
				return localError(err)
			case a.json:
				return a.printJSON(done)
			}
			return a.printf("done; what was there before is in %s\nnext: start 'ten serve' here; then let the others join anew, without raft, node.json and secret in .ten of their data directories\n", cleanText(done.Backup))
		},
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask")
	return cmd
}

func (a *app) printRecovery(r *recovery) error {
	if err := a.printf("node %s of cluster %s would be its only member.\nIt has everything up to index %d; what only the lost servers had is lost.\n\n",
		cleanText(r.Node), cleanText(r.ClusterID), r.Index); err != nil {
		return err
	}
	t := &table{columns: []column{{title: "MEMBER", min: 10}, {title: "ADDRESS", min: 10}, {title: "BEFORE"}, {title: "AFTER"}}}
	for _, m := range r.Members {
		t.rows = append(t.rows, []string{m.ID, m.Address, votes(m.Voter), m.After})
	}
	return a.printTable(t)
}

func votes(voter bool) string {
	if voter {
		return "votes"
	}
	return "no vote"
}
