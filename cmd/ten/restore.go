package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
	"github.com/tenement-fleet/tenement/internal/within"
)

func (a *app) restoreCommand() *cobra.Command {
	var req api.RestoreRequest
	var at string
	var yes bool
	cmd := &cobra.Command{
		Use: "restore [SERVICE:ID]", Short: "Restore an instance's data, or everything, from a backup", Args: between(0, 1),
		Long: `Gives an instance the data of a backup. Its requests wait meanwhile. Its present
data are set aside, and 'ten storage adopt' takes them back.

Without an instance it restores the state and all data. A new cluster needs
'ten backup set' first. Instances that get requests are restored first. The
restore goes on if you interrupt the wait.`,
		Example:           "  ten restore notes:alice --at 2026-12-01T12:00\n  ten restore notes:alice --at yesterday\n  ten restore notes:alice --at 3d\n  ten restore",
		ValidArgsFunction: complete(1, a.instanceNames),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if cmd.Flags().Changed("at") {
				if req.At, err = parseAt(at, a.now(), a.zone); err != nil {
					return refused(cmd, err)
				}
			}
			if len(args) > 0 {
				ref, err := api.ParseRef(args[0])
				if err != nil {
					return refused(cmd, err)
				}
				req.Instance = &ref
			}
			return a.restoreBackup(cmd, req, yes)
		},
	}
	cmd.Flags().StringVar(&at, "at", "", "take the newest backup up to this local `time`, or of this age")
	cmd.Flags().BoolVar(&req.Force, "force", false, "restore everything although the cluster has instances")
	cmd.Flags().BoolVar(&req.DryRun, "dry-run", false, "only say which backup would be restored")
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask")
	return withBackupHint(cmd)
}

func (a *app) restoreBackup(cmd *cobra.Command, req api.RestoreRequest, yes bool) error {
	ctx, look := cmd.Context(), req
	look.DryRun = true
	res, err := fetchWith(ctx, a, "looking for the backup", noLimit, (*client.Client).Restore, look)
	if err != nil {
		return err
	}
	what := "the state and the data of " + counted(res.Instances, "instance")
	if req.Instance != nil {
		what = "the data of " + req.Instance.String()
	}
	what += fmt.Sprintf(" (%s) as of %s", roughly(api.Size(res.Size)), a.clockTime(res.Time))
	for _, ref := range res.Older {
		a.note("%s gets older data: 'ten backup ls %[1]s' says how old", ref)
	}
	for _, ref := range res.Lacking {
		a.note("this backup has no data of %s: it is stopped, unless it has data here", ref)
	}
	if req.DryRun {
		return a.printResult(res, "would restore %s", what)
	}
	if err := a.confirm(cmd, "restore "+what+"?", yes); err != nil {
		return err
	}
	req.At = res.Time // a newer backup may have been made since the question
	err = a.call(ctx, "restoring", noLimit, func(ctx context.Context, c *client.Client) error {
		if res, err = c.Restore(ctx, req); err != nil {
			return err
		}
		return a.awaitRestore(ctx, c, req.Instance)
	})
	if err != nil {
		return err
	}
	if res.Foreign {
		a.note("this cluster makes no backups yet: if the old one is gone, run 'ten backup --take-over'")
	}
	return a.printResult(res, "restored %s", what)
}

const (
	restoreLook  = 200 * time.Millisecond
	restoreStall = 15 * time.Second
)

// awaitRestore waits until an instance has its data, or all have for nil.
func (a *app) awaitRestore(ctx context.Context, c *client.Client, ref *api.Ref) error {
	before, stalled := 0, time.Duration(0)
	for {
		left, err := stillRestoring(ctx, c, ref)
		if err != nil {
			return fmt.Errorf("wait for the restore, which goes on: %w", err)
		}
		if left == 0 {
			return nil
		}
		if stalled += restoreLook; left != before {
			before, stalled = left, 0
			a.remark(counted(left, "instance") + " to go")
		}
		if stalled == restoreStall {
			a.note("still waiting for the data of %s: 'ten ps' says why; the restore goes on after Ctrl-C", counted(left, "instance"))
		}
		if !within.Pause(ctx, restoreLook) {
			return ctx.Err()
		}
	}
}

func stillRestoring(ctx context.Context, c *client.Client, ref *api.Ref) (int, error) {
	if ref == nil {
		p, err := c.BackupPlan(ctx)
		if err != nil {
			return 0, err
		}
		return p.Status.Restoring, nil
	}
	i, err := c.Instance(ctx, *ref)
	if err != nil || !strings.HasPrefix(i.DataNode, api.DataInBackup) {
		return 0, err
	}
	return 1, nil
}
