package runner

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/within"
)

// outcome is what the cluster has to hear of a run.
type outcome struct {
	api.Run
	Built string `json:"built,omitempty"`
}

const (
	endSuffix  = ".end"
	reportWait = 2 * time.Second
	maxReason  = 600
)

// attempt claims a run, and executes it if the cluster has stored this very claim. The outcome is
// pending if the command has not started.
func (n *Runner) attempt(ctx context.Context, r *api.Run) *outcome {
	o := &outcome{Run: *r}
	if r.Kind != api.RunBuild {
		n.attempts.Add(1)
		defer n.attempts.Add(-1)
	}
	if n.finishing.Load() { // Finish may have counted already
		return o
	}
	o.State, o.Reason, o.StartedAt = api.RunRunning, "", n.cfg.Now().UTC()
	stored, err := n.report(ctx, o)
	if err != nil || ctx.Err() != nil || stored.State != api.RunRunning || !stored.StartedAt.Equal(o.StartedAt) {
		o.State = api.RunPending
		return o
	}
	ctx, cancel := context.WithTimeoutCause(ctx, r.Timeout.Std(), fmt.Errorf("ended by its timeout of %s", r.Timeout))
	defer cancel()
	var res Result
	out, err := n.createOutput(r)
	if err != nil {
		o.conclude(res, err, nil)
	} else {
		res, err = n.cfg.Execute(ctx, r, streamWriter{out, tagStdout}, streamWriter{out, tagStderr})
		o.conclude(res, err, context.Cause(ctx))
		if err := out.close(); err != nil {
			o.Reason = strings.TrimPrefix(o.Reason+"; its output is incomplete: "+err.Error(), "; ")
		}
	}
	o.Reason, o.EndedAt = strings.ToValidUTF8(o.Reason[:min(len(o.Reason), maxReason)], ""), n.cfg.Now().UTC()
	return o
}

// conclude sets state and reason. Cause is why this node has ended the command, if it has.
func (o *outcome) conclude(res Result, err, cause error) {
	_, notNow := errors.AsType[*NotNowError](err)
	switch {
	case notNow:
		o.State, o.Reason = api.RunPending, err.Error()
	case err == nil && res.Code == 0:
		o.State, o.ExitCode, o.Built = api.RunSucceeded, &res.Code, res.Built
	case err == nil:
		o.State, o.ExitCode = api.RunFailed, &res.Code
		o.Reason = strings.TrimSuffix(fmt.Sprintf("exit code %d: %s", res.Code, res.Cause), ": ")
	case cause == nil:
		o.State, o.Reason = api.RunFailed, err.Error()
	case errors.Is(cause, errCanceled):
		o.State, o.Reason = api.RunCanceled, cause.Error()
	case errors.Is(cause, errClosing), errors.Is(cause, errCutOff):
		o.State, o.Reason = api.RunLost, cause.Error()
	default:
		o.State, o.Reason = api.RunFailed, cause.Error()
	}
}

// report tries until the cluster has answered or ctx has ended, and at least once.
func (n *Runner) report(ctx context.Context, o *outcome) (stored *api.Run, err error) {
	for {
		err = within.Limit(ctx, reportWait, func(ctx context.Context) (err error) {
			stored, err = n.cfg.Report(ctx, &o.Run, o.Built)
			return err
		})
		if err == nil || api.CodeOf(err) == api.CodeNotFound || !within.Pause(ctx, retryPause) {
			return stored, err
		}
	}
}

// deliver reports an outcome. A file keeps it for the next process until the cluster has it. The file
// is not synced: without it the run is lost, which is true as well.
func (n *Runner) deliver(ctx context.Context, o *outcome) {
	if o.State.Bad() && o.Kind != api.RunCommand { // the error of a command may quote its arguments
		n.cfg.Logger.Warn("a run has not succeeded", "run", o.ID, "kind", o.Kind, "of", o.Target(), "job", o.Job, "reason", o.Reason)
	}
	path := filepath.Join(n.cfg.Dir, o.ID+endSuffix)
	text, err := json.Marshal(o)
	if err = errors.Join(err, os.WriteFile(path, text, 0o600)); err != nil {
		n.cfg.Logger.Warn("the end of a run is not on disk", "run", o.ID, "error", err)
	}
	if _, err := n.report(ctx, o); err == nil || api.CodeOf(err) == api.CodeNotFound {
		_ = os.Remove(path) // a second report has no effect
	}
}

// unreported returns the outcomes that an earlier process has left.
func (n *Runner) unreported() (all []*outcome) {
	for _, e := range n.files() {
		if !strings.HasSuffix(e.Name(), endSuffix) {
			continue
		}
		var o outcome
		if text, err := os.ReadFile(filepath.Join(n.cfg.Dir, e.Name())); err == nil && json.Unmarshal(text, &o) == nil {
			all = append(all, &o)
		}
	}
	return all
}
