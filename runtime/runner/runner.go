// Package runner executes the runs that the leader has placed on this node, keeps their output, and
// reports how they ended. consensus/jobs/DESIGN.md describes the whole.
package runner

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"os"
	"sync/atomic"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/within"
)

// View is the cluster's state at one moment.
type View interface {
	Changed() <-chan struct{}
	Run(id string) (*api.Run, bool)
	// RunsOn yields the pending or the running runs of one kind on a node, the oldest first.
	RunsOn(node string, state api.RunState, kind api.RunKind) iter.Seq[*api.Run]
}

// Result is how a command has ended by itself.
type Result struct {
	Code  int
	Cause string // the line of its output that names the error
	Built string // the bundle that a build has made
}

// NotNowError says that a command was not started, and may be later.
type NotNowError struct{ Why string }

// Error implements error.
func (e *NotNowError) Error() string { return e.Why }

// Config is what a [Runner] is made of. All fields are required.
type Config struct {
	Node string // this node's id
	Dir  string // for output and unreported ends
	View func() View
	// Report stores where a run stands, and returns the run as the cluster has it then.
	Report func(ctx context.Context, r *api.Run, built string) (*api.Run, error)
	// Execute returns once the run's command is gone. The end of ctx ends it.
	Execute func(ctx context.Context, r *api.Run, stdout, stderr io.Writer) (Result, error)
	// CutOff reports whether a run must end because the cluster may soon start its job elsewhere.
	CutOff func(r *api.Run) bool
	Logger *slog.Logger
	Now    func() time.Time
}

// slots is how many runs of a kind a node executes at once. So thousands of jobs hold up no deploy.
var slots = map[api.RunKind]int{api.RunBuild: 2, api.RunCommand: 16, api.RunJob: 4}

const (
	// retryPause comes before a report or a start is tried again.
	retryPause = time.Second
	finishLook = 20 * time.Millisecond
	sweepEvery = time.Minute
)

// The reasons for which a node ends a run.
var (
	errCanceled = errors.New("canceled")
	errCutOff   = errors.New("ended because its server was cut off from the cluster")
	errClosing  = errors.New("ended because its server was stopped, reloaded or upgraded")
)

// Runner executes the runs of one node.
type Runner struct {
	cfg Config
	// The goroutine of Run owns the maps. Their keys are ids of runs.
	working map[string]work
	resting map[string]time.Time // when a run that could not start is tried again
	done    chan string

	finishing atomic.Bool
	attempts  atomic.Int32 // of jobs and commands
}

// work is a run that a goroutine executes or reports.
type work struct {
	run *api.Run
	end context.CancelCauseFunc
}

// New returns a runner, whose output can be read at once.
func New(cfg Config) (*Runner, error) {
	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("make directory of runs: %w", err)
	}
	return &Runner{cfg: cfg, working: map[string]work{}, resting: map[string]time.Time{}, done: make(chan string)}, nil
}

// Run executes runs until ctx ends. It ends those that are under way, and waits for them. No command
// of an earlier process may be left when it is called.
func (n *Runner) Run(ctx context.Context) {
	for _, o := range n.unreported() {
		n.spawn(ctx, &o.Run, func(context.Context) { n.deliver(ctx, o) })
	}
	sweep := time.NewTicker(sweepEvery)
	defer sweep.Stop()
	for ctx.Err() == nil {
		v := n.cfg.View()
		n.review(v)
		for _, kind := range api.RunKinds() {
			n.take(ctx, v, kind)
		}
		var again <-chan time.Time
		if len(n.working)+len(n.resting) > 0 {
			again = time.After(retryPause)
		}
		select {
		case id := <-n.done:
			delete(n.working, id)
			n.resting[id] = time.Now().Add(retryPause)
		case <-sweep.C:
			n.sweep(n.cfg.View(), maxKept)
		case <-v.Changed():
		case <-again:
		case <-ctx.Done():
		}
	}
	for _, w := range n.working {
		w.end(errClosing)
	}
	for range len(n.working) {
		<-n.done
	}
}

// Finish leaves the pending runs to the next process, and waits for the jobs and commands under way. It
// does not wait for builds, which the leader repeats.
func (n *Runner) Finish(ctx context.Context) error {
	for n.finishing.Store(true); n.attempts.Load() > 0; {
		if !within.Pause(ctx, finishLook) {
			return fmt.Errorf("wait for runs: %w", context.Cause(ctx))
		}
	}
	return nil
}

// review ends the runs that must not go on.
func (n *Runner) review(v View) {
	for id, w := range n.working {
		switch r, ok := v.Run(id); {
		case !ok, r.Canceling, r.State == api.RunCanceled:
			w.end(errCanceled)
		case r.State == api.RunLost, n.cfg.CutOff(r):
			w.end(errCutOff)
		}
	}
	for id, until := range n.resting {
		if time.Until(until) <= 0 {
			delete(n.resting, id)
		}
	}
}

// take starts pending runs while there are slots, and reports the runs of an earlier process as lost.
func (n *Runner) take(ctx context.Context, v View, kind api.RunKind) {
	for r := range v.RunsOn(n.cfg.Node, api.RunRunning, kind) {
		if n.untouched(r) {
			o := &outcome{Run: *r}
			o.State, o.Reason, o.EndedAt = api.RunLost, "its server died during the run", n.cfg.Now().UTC()
			n.spawn(ctx, r, func(context.Context) { n.deliver(ctx, o) })
		}
	}
	for r := range v.RunsOn(n.cfg.Node, api.RunPending, kind) {
		used, overlaps := 0, false
		for _, w := range n.working {
			if w.run.Kind == kind {
				used++
				overlaps = overlaps || kind == api.RunJob && w.run.Job == r.Job && w.run.Ref() == r.Ref()
			}
		}
		if used >= slots[kind] || n.finishing.Load() {
			return
		}
		if !overlaps && n.untouched(r) {
			n.spawn(ctx, r, func(life context.Context) { n.deliver(ctx, n.attempt(life, r)) })
		}
	}
}

func (n *Runner) untouched(r *api.Run) bool {
	_, working := n.working[r.ID]
	_, resting := n.resting[r.ID]
	return !working && !resting
}

// spawn calls f with a context whose cause says why the run has to end.
func (n *Runner) spawn(ctx context.Context, r *api.Run, f func(context.Context)) {
	life, end := context.WithCancelCause(context.WithoutCancel(ctx))
	n.working[r.ID] = work{r, end}
	go func() {
		f(life)
		end(nil)
		n.done <- r.ID
	}()
}
