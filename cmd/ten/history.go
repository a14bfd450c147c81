package main

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
)

func (a *app) historyCommand() *cobra.Command {
	var records recordFlags
	cmd := &cobra.Command{
		Use: "history [SERVICE | SERVICE:ID]", Short: "Show a service's revisions, or what happened and why",
		Long: `With SERVICE:ID or a flag, shows what happened, why and by whom, oldest first:
starts, crashes, wakes, moves, changes, and servers that came and went. The
records come from all servers. An instance that was removed keeps its records.

Otherwise shows one timeline of a service's revisions and of the decisions about
them. It ends with the revisions that 'ten rollback' can bring back. Revision
numbers have gaps, because they count all changes in the cluster.

` + defaultService,
		Example: "  ten history notes\n  ten history notes:alice\n  ten history --all --since 12h\n  ten history --node web2",
		Args:    between(0, 1), ValidArgsFunction: complete(1, a.serviceNames, a.instanceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			if records.wanted(cmd, args) {
				return a.showRecords(cmd, args, &records)
			}
			name, err := a.chooseService(cmd, args, (*client.Client).Services, "there is no service")
			if err != nil {
				return err
			}
			h, err := fetchWith(cmd.Context(), a, "reading the history", answerTime, (*client.Client).History, name)
			if err != nil {
				return err
			}
			if a.json {
				return a.printJSON(h)
			}
			err = cmp.Or(a.printTable(a.timeline(h.Entries)), a.printf("\n"), a.printTable(revisionTable(h.Revisions)))
			a.note("'ten history %[1]s --all' shows who changed it, and its instances; 'ten history %[1]s:ID' one of them", cleanText(name))
			return err
		},
	}
	records.add(a, cmd)
	return cmd
}

func (a *app) timeline(entries []api.HistoryEntry) *table {
	color := func(event string) string {
		return map[string]string{"promoted": styleGreen, "went back": styleRed, "halted": styleRed, "step": styleDim}[event]
	}
	t := &table{columns: []column{{title: "TIME", drop: 1}, {title: "REVISION", right: true}, {title: "EVENT", color: color}, {title: "DETAIL", min: 20}}}
	for _, e := range entries {
		t.rows = append(t.rows, []string{
			e.At.In(a.zone).Format(time.DateTime), fmt.Sprint(e.Revision), strings.ReplaceAll(string(e.Kind), "_", " "), e.Text,
		})
	}
	return t
}

func revisionTable(revisions []api.Revision) *table {
	t := &table{columns: []column{{title: "REVISION", right: true}, {title: "STATUS"}, {title: "BUNDLE", optional: true}, {title: "IMAGE", optional: true, min: 12}, {title: "INSTANCES", right: true}}}
	for _, r := range revisions {
		if r.Image != "" {
			r.Bundle = r.Built
		}
		t.rows = append(t.rows, []string{
			fmt.Sprint(r.Revision), strings.ReplaceAll(string(r.Status), "_", " "), api.ShortDigest(r.Bundle), r.Image, strconv.Itoa(r.Instances),
		})
	}
	return t
}

func (a *app) rollbackCommand() *cobra.Command {
	var p patience
	var to uint64
	cmd := &cobra.Command{
		Use: "rollback [SERVICE]", Short: "Bring back the revision that worked before",
		Long: `Brings back the files, command, variables and limits of the last revision that
worked before the present one. During a rollout it aborts that rollout. The
servers keep the last five revisions, so nothing is sent or built. The data of
the instances stay as they are.

` + defaultService,
		Example: "  ten rollback\n  ten rollback notes --to 17", Args: between(0, 1), ValidArgsFunction: complete(1, a.serviceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			name, err := a.chooseService(cmd, args, (*client.Client).Services, "there is no service")
			if err != nil {
				return err
			}
			if to == 0 && cmd.Flags().Changed("to") {
				return refused(cmd, &api.FieldError{Field: "--to", Got: "0", Want: "a revision from 'ten history'"})
			}
			err = a.changeService(cmd.Context(), name, p, func(c *client.Client, ctx context.Context) (*api.Service, error) {
				return c.Rollback(ctx, name, to)
			})
			if err == nil && !p.noWait {
				a.warnOfVersions(cmd.Context(), api.Ref{Service: name})
			}
			if strings.Trim(name, "0123456789") == "" && api.CodeOf(err) == api.CodeNotFound && to == 0 {
				return &hintError{err: err, hint: "a revision goes after --to: 'ten rollback --to " + name + "'"}
			}
			if to != 0 && api.CodeOf(err) == api.CodeNotFound {
				return &hintError{err: err} // the error names the cure, and the usual hint does not fit
			}
			return err
		},
	}
	cmd.Flags().Uint64Var(&to, "to", 0, "`revision` to bring back, from 'ten history'")
	p.addFlags(cmd)
	return cmd
}
