package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
)

func (a *app) dataSnapshotCommand() *cobra.Command {
	return group(&cobra.Command{
		Use: "snapshot", Short: "Copy and restore an instance's data",
		Long: `A snapshot is a copy of an instance's data directory on the same node. The
instance is stopped while a snapshot is taken or restored, and its requests
wait. A snapshot does not move with the instance. It is no backup, because it is
on the same disk. 'ten cluster snapshot' saves the cluster's own state.`,
	}, a.dataSnapshotCreateCommand(), a.dataSnapshotListCommand(), a.dataSnapshotRestoreCommand(), a.dataSnapshotRemoveCommand())
}

func (a *app) dataSnapshotCreateCommand() *cobra.Command {
	return &cobra.Command{
		Use: "create SERVICE:ID [NAME]", Short: "Copy an instance's data", Args: between(1, 2),
		Long:              `Copies an instance's data. The default name is the current time.`,
		Example:           "  ten snapshot create notes:alice\n  ten snapshot create notes:alice before-import",
		ValidArgsFunction: complete(1, a.instanceNames),
		RunE: onInstance(func(cmd *cobra.Command, ref api.Ref, name []string) error {
			made, err := a.takeSnapshot(cmd.Context(), ref, strings.Join(name, ""))
			if err != nil {
				return err
			}
			return a.printResult(made, "snapshot %s of %s, %s", made.Name, ref, roughly(made.Size))
		}),
	}
}

func (a *app) takeSnapshot(ctx context.Context, ref api.Ref, name string) (*api.DataSnapshot, error) {
	return fetch(ctx, a, "copying the data of "+ref.String(), waitTime, func(c *client.Client, ctx context.Context) (*api.DataSnapshot, error) {
		return c.CreateDataSnapshot(ctx, ref, name)
	})
}

// takeSnapshots copies the data of every instance of a service that has stored anything.
func (a *app) takeSnapshots(ctx context.Context, service string) error {
	all, err := fetchWith(ctx, a, "listing instances", answerTime, (*client.Client).Instances, client.InstanceQuery{Service: service})
	if err != nil {
		return err
	}
	for _, in := range all {
		made, err := a.takeSnapshot(ctx, in.Ref(), "")
		switch {
		case api.CodeOf(err) == api.CodeNotFound:
		case err != nil:
			return err
		default:
			a.note("snapshot %s of %s, %s", cleanText(made.Name), in.Ref(), roughly(made.Size))
		}
	}
	return nil
}

func (a *app) dataSnapshotListCommand() *cobra.Command {
	return &cobra.Command{
		Use: "ls SERVICE:ID", Aliases: []string{"list"}, Short: "List the snapshots of an instance's data", Args: between(1, 1),
		Example:           "  ten snapshot ls notes:alice",
		ValidArgsFunction: complete(1, a.instanceNames),
		RunE: onInstance(func(cmd *cobra.Command, ref api.Ref, _ []string) error {
			all, err := fetchWith(cmd.Context(), a, "listing snapshots", answerTime, (*client.Client).DataSnapshots, ref)
			if err != nil {
				return err
			}
			return printRows(a, all, fmt.Sprintf("no snapshots; 'ten snapshot create %s' takes one", ref), a.snapshotTable)
		}),
	}
}

func (a *app) snapshotTable(all []*api.DataSnapshot) *table {
	t := &table{columns: []column{{title: "NAME", min: 15}, {title: "CREATED"}, {title: "SIZE", right: true}, {title: "FORMAT", drop: 1}}}
	for _, s := range all {
		t.rows = append(t.rows, []string{s.Name, s.CreatedAt.In(a.zone).Format(time.DateTime), roughly(s.Size), s.Format})
	}
	return t
}

func (a *app) dataSnapshotRestoreCommand() *cobra.Command {
	return a.onSnapshot(&cobra.Command{
		Use: "restore SERVICE:ID NAME", Short: "Replace an instance's data by a snapshot",
		Long: `Replaces an instance's data by a snapshot, completely or not at all. Newer data
are lost: take another snapshot first to keep them.`,
		Example: "  ten snapshot restore notes:alice before-import",
	}, "replace the data of %s by those of snapshot %s?", "%s has the data of snapshot %s", (*client.Client).RestoreDataSnapshot)
}

func (a *app) dataSnapshotRemoveCommand() *cobra.Command {
	return a.onSnapshot(&cobra.Command{
		Use: "rm SERVICE:ID NAME", Aliases: []string{"delete"}, Short: "Remove a snapshot",
		Example: "  ten snapshot rm notes:alice before-import",
	}, "", "%s no longer has snapshot %s", (*client.Client).DeleteDataSnapshot)
}

// onSnapshot makes cmd do something with one snapshot. If there is a question, it asks that first.
func (a *app) onSnapshot(cmd *cobra.Command, question, done string, do func(*client.Client, context.Context, api.Ref, string) error) *cobra.Command {
	yes := question == ""
	cmd.Args = between(2, 2)
	cmd.ValidArgsFunction = complete(1, a.instanceNames)
	cmd.RunE = onInstance(func(cmd *cobra.Command, ref api.Ref, name []string) error {
		if !yes {
			if err := a.confirm(cmd, fmt.Sprintf(question, ref, name[0]), yes); err != nil {
				return err
			}
		}
		err := a.call(cmd.Context(), cmd.Name(), waitTime, func(ctx context.Context, c *client.Client) error {
			return do(c, ctx, ref, name[0])
		})
		if err != nil {
			return err
		}
		return a.printResult(nil, done, ref, name[0])
	})
	if question != "" {
		cmd.Flags().BoolVar(&yes, "yes", false, "do not ask")
	}
	return cmd
}
