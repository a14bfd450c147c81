package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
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
restore goes on if you interrupt the wait. --cancel calls a waiting restore off.

--at means the end of the day, minute or second that you name. So 18:21 includes
a backup of 18:21:40.`,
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
			if req.Cancel {
				return a.cancelRestore(cmd, req)
			}
			return a.restoreBackup(cmd, req, yes)
		},
	}
	cmd.Flags().StringVar(&at, "at", "", "take the newest backup up to this local `time`, or of this age")
	cmd.Flags().BoolVar(&req.Force, "force", false, "restore everything although the cluster has instances")
	cmd.Flags().BoolVar(&req.DryRun, "dry-run", false, "only say which backup would be restored")
	cmd.Flags().BoolVar(&req.Cancel, "cancel", false, "call off a waiting restore, and go on with the present data")
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask")
	return withBackupHint(cmd)
}

func (a *app) cancelRestore(cmd *cobra.Command, req api.RestoreRequest) error {
	if cmd.Flags().Changed("at") || req.Force || req.DryRun {
		return refused(cmd, errors.New("--cancel takes no --at, --force or --dry-run"))
	}
	res, err := fetchWith(cmd.Context(), a, "calling the restore off", noLimit, (*client.Client).Restore, req)
	if err != nil {
		return err
	}
	for _, ref := range res.Lacking {
		a.note("%s has no data here, so it is stopped: 'ten restore %[1]s' tries again", ref)
	}
	return a.printResult(res, "called off the restore of %s; the present data stay", counted(res.Instances, "instance"))
}

const notBegun = "the restore has not begun; nothing was changed"

func (a *app) restoreBackup(cmd *cobra.Command, req api.RestoreRequest, yes bool) (err error) {
	ctx, look, outcome := cmd.Context(), req, notBegun
	defer func() {
		if isCanceled(err) {
			a.tell("interrupted", outcome)
		}
	}()
	look.DryRun = true
	found, err := fetchWith(ctx, a, "looking for the backup", noLimit, (*client.Client).Restore, look)
	if err != nil {
		return err
	}
	what := "the state and the data of " + counted(found.Instances, "instance")
	if req.Instance != nil {
		what = "the data of " + req.Instance.String()
	}
	what += fmt.Sprintf(" (%s) as of %s", roughly(api.Size(found.Size)), a.clockTime(found.Time))
	if a.warnOfBackup(req, found); req.DryRun {
		return a.printResult(found, "would restore %s", what)
	}
	if err := a.confirm(cmd, "restore "+what+"?", yes); err != nil {
		return err
	}
	req.At = found.Time // a newer backup may have been made since the question
	var res *api.RestoreResult
	err = a.call(ctx, "restoring", noLimit, func(ctx context.Context, c *client.Client) error {
		before, err := readProgress(client.Consistent(ctx), c, req.Instance)
		if err != nil {
			return err
		}
		if res, err = c.Restore(ctx, req); isCanceled(err) {
			outcome = before.outcome(ctx, c)
		}
		if err != nil {
			return err
		}
		outcome = before.goesOn()
		return a.awaitRestore(ctx, c, before)
	})
	if err != nil {
		return err
	}
	if res.Shrunk = found.Shrunk; res.Foreign {
		a.note("this cluster makes no backups yet: if the old one is gone, run 'ten backup --take-over'")
	}
	return a.printResult(res, "restored %s", what)
}

// maxNamed bounds the instances that get a line each.
const maxNamed = 10

// warnOfBackup says in what ways a backup may not be the one that is wanted.
func (a *app) warnOfBackup(req api.RestoreRequest, found *api.RestoreResult) {
	if req.Instance == nil && !found.Foreign {
		a.note("this cluster made that backup itself: for the data of a lost cluster, check the path and the mount")
	}
	for _, ref := range found.Older {
		a.note("%s gets older data: 'ten backup ls %[1]s' says how old", ref)
	}
	for _, ref := range found.Lacking {
		a.note("this backup has no data of %s: it is stopped, unless it has data here", ref)
	}
	for _, s := range found.Shrunk[:min(len(found.Shrunk), maxNamed)] {
		a.tell("warning", fmt.Sprintf("%s has %s in this backup, but had %s at %s: 'ten backup ls %[1]s' lists its backups, and --at selects one",
			s.Instance, roughly(api.Size(s.Size)), roughly(api.Size(s.EarlierSize)), a.clockTime(s.EarlierAt)))
	}
	if more := len(found.Shrunk) - maxNamed; more > 0 {
		a.tell("warning", fmt.Sprintf("the data of %d more have shrunk: --dry-run --json lists all", more))
	}
}

// restoreProgress is how far the restore of an instance has come, or that of everything for nil.
type restoreProgress struct {
	api.BackupStatus
	ref        *api.Ref
	generation uint64 // of that instance; zero if there is none
}

func readProgress(ctx context.Context, c *client.Client, ref *api.Ref) (restoreProgress, error) {
	p := restoreProgress{ref: ref}
	var i *api.Instance
	if ref != nil { // before the plan, which tells of a cancel first
		var err error
		if i, err = c.Instance(ctx, *ref); err != nil && api.CodeOf(err) != api.CodeNotFound {
			return p, err
		}
	}
	plan, err := c.BackupPlan(ctx)
	if err != nil {
		return p, err
	}
	if p.BackupStatus = plan.Status; ref == nil {
		return p, nil
	}
	p.Restoring, p.Stuck = 0, slices.DeleteFunc(p.Stuck, func(other api.Ref) bool { return other != *ref })
	if i != nil {
		if p.generation = i.Generation; strings.HasPrefix(i.DataNode, api.DataInBackup) {
			p.Restoring = 1
		}
	}
	return p, nil
}

func (p restoreProgress) cancelCommand() string {
	if p.ref == nil {
		return "'ten restore --cancel'"
	}
	return "'ten restore " + p.ref.String() + " --cancel'"
}

func (p restoreProgress) goesOn() string {
	return "the restore has begun and goes on; " + p.cancelCommand() + " calls it off"
}

// outcome finds out whether a request that was interrupted after p has begun the restore.
func (p restoreProgress) outcome(ctx context.Context, c *client.Client) string {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), answerTime)
	defer cancel()
	switch now, err := readProgress(client.Consistent(ctx), c, p.ref); {
	case err != nil:
		return "the server does not say whether the restore has begun: see 'ten backup status'"
	case now.generation != p.generation || !now.RestoredAt.Equal(p.RestoredAt):
		return p.goesOn()
	}
	return notBegun
}

const (
	restoreLook  = 200 * time.Millisecond
	restoreStall = 15 * time.Second
)

// awaitRestore waits until the instances have their data. It fails once only a person can help.
func (a *app) awaitRestore(ctx context.Context, c *client.Client, before restoreProgress) error {
	left, stalled := 0, time.Duration(0)
	for {
		now, err := readProgress(ctx, c, before.ref)
		if err != nil {
			return fmt.Errorf("wait for the restore, which goes on: %w", err)
		}
		if stalled += restoreLook; now.Restoring != left {
			left, stalled = now.Restoring, 0
			a.remark(counted(left, "instance") + " to go")
		}
		switch {
		case left == 0 && !now.CancelledAt.Equal(before.CancelledAt):
			return api.Errorf(api.CodeFailed, "restore: 'ten restore --cancel' was run meanwhile, so the data may be the former ones")
		case left == 0 && now.ref != nil && now.generation == 0 && before.generation != 0:
			return api.Errorf(api.CodeNotFound, "restore %s: it was removed meanwhile", now.ref)
		case left == 0:
			return nil
		case len(now.Stuck) >= left || len(now.Stuck) > 0 && stalled >= restoreStall:
			return damagedError(now.Stuck, left)
		case stalled == restoreStall:
			a.noteWaiting(ctx, c, now)
		}
		if !within.Pause(ctx, restoreLook) {
			return ctx.Err()
		}
	}
}

func refNames(refs []api.Ref) (names []string) {
	for _, ref := range refs {
		names = append(names, ref.String())
	}
	return names
}

func damagedError(stuck []api.Ref, left int) error {
	names := strings.Join(refNames(stuck[:min(len(stuck), maxNamed)]), ", ")
	if len(stuck) > maxNamed {
		names += " and others, which 'ten backup status' names"
	}
	rest := ""
	if left > len(stuck) {
		rest = "; the restore of " + counted(left-len(stuck), "other instance") + " goes on"
	}
	return &hintError{
		err:  api.Errorf(api.CodeFailed, "restore %s: the backup is damaged%s", names, rest),
		hint: fmt.Sprintf("'ten restore %s --at TIME' takes an earlier backup, and 'ten restore %[1]s --cancel' calls the restore off", stuck[0]),
	}
}

// noteWaiting names the instances that wait, each with its reason.
func (a *app) noteWaiting(ctx context.Context, c *client.Client, p restoreProgress) {
	a.tell("progress", fmt.Sprintf("still waiting for the data of %s; the restore goes on after Ctrl-C, and %s calls it off",
		counted(p.Restoring, "instance"), p.cancelCommand()))
	all, _ := c.Instances(ctx, client.InstanceQuery{}) // the wait reports a server that fails
	all = slices.DeleteFunc(all, func(i *api.Instance) bool {
		return !strings.HasPrefix(i.DataNode, api.DataInBackup) || p.ref != nil && i.Ref() != *p.ref
	})
	for _, i := range all[:min(len(all), maxNamed)] {
		why := "no server has begun to fetch them: 'ten plan' says why"
		if o := i.Observed; o != nil && o.Reason != "" && (o.Generation == i.Generation || o.Trouble != "") {
			why = o.Reason
		}
		a.tell("progress", "  "+i.Ref().String()+": "+why)
	}
}
