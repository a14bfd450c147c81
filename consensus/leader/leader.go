// Package leader does what only the leader of the cluster does: it watches the nodes, and
// keeps the state moving from what is declared to what is placed.
package leader

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
	"golang.org/x/sync/errgroup"
)

// Cluster is what the leader's work needs of consensus. Its writes return once they are
// applied here.
type Cluster interface {
	// ID returns this node's id.
	ID() string
	// Leadership reports whether this node leads, and returns a channel that is closed
	// when that has changed, if only for a moment.
	Leadership() (leading bool, changed <-chan struct{})
	// PreviousLeader returns the id of the leader before this node and when this node last
	// heard from it; "" if there was none.
	PreviousLeader() (id string, contact time.Time)
	// Barrier returns once everything committed before it has been applied here.
	Barrier(ctx context.Context) error
	View() *state.View
	Place(ctx context.Context, placements []state.Placement) error
	EndMove(ctx context.Context, move state.EndMove) error
	Roll(ctx context.Context, step state.Roll) error
	EndRetired(ctx context.Context, before time.Time) error
	SetNodeStatus(ctx context.Context, status state.NodeStatus) error
	SetNodeBehind(ctx context.Context, node, reason string) error
	// LeaseEnded reports whether a node has provably stopped by itself what it must not
	// run while it is cut off.
	LeaseEnded(node string, now time.Time) bool
}

// Prober reaches the nodes.
type Prober interface {
	// Ping returns nil once the node has answered. The error wraps [ErrRefused] if the machine
	// answers but the process does not, [ErrLeaving] if the process is about to end, and
	// [ErrStranger] if it does not have the cluster's secret.
	Ping(ctx context.Context, node string) error
}

// ErrRefused is wrapped by the error of a probe if the machine says that nobody listens there:
// the process has ended. A slow machine does not say that.
var ErrRefused = errors.New("refused")

// ErrStranger is wrapped by the error of a probe if one side did not accept the other's
// certificate.
var ErrStranger = errors.New("another secret, or a wrong clock")

// ErrLeaving is wrapped by the error of a probe if the node answered that it is about to end.
var ErrLeaving = errors.New("the node is about to end")

// Config is what Run needs. Zero times take the defaults.
type Config struct {
	Cluster Cluster
	Prober  Prober // nil: nodes are not watched
	// Follows returns why a node that answers does not follow what the cluster decides. The text
	// of its error stays the same as long as the reason does. Nil: nobody asks.
	Follows func(ctx context.Context, node string) error
	// Servers are asked during rollouts. Nil: no bundle arrives, and no request is counted.
	Servers Servers
	// Runs plans jobs and builds until its context ends. Nil: nobody does.
	Runs func(context.Context) error
	// CopyAhead has a node copy the data of an instance that a drain is about to move there, and reports
	// whether it has. Nil: nothing is copied ahead.
	CopyAhead func(ctx context.Context, ref api.Ref, to string) bool
	// Shutdowns are the nodes that have told this one that they shut down. Default: none ever does.
	Shutdowns *Shutdowns
	Logger    *slog.Logger
	Times     Times
	Now       func() time.Time // the clock of deadlines and leases, Cluster's; default: time.Now
}

// Times say how patient the leader is.
type Times struct {
	// ProbeEvery is the pause between two probes of a node, ProbeTimeout how long one waits.
	ProbeEvery, ProbeTimeout time.Duration
	// A node is down when its machine has refused connections for Refused, or has not answered
	// for Silent. A node that has left and said that it would be back may refuse for Left.
	Refused, Silent, Left time.Duration
	// Grace is how much later its instances are replaced. A new leader that finds the node down
	// in the state probes it for as long before it replaces them.
	Grace time.Duration
}

// DefaultTimes returns the times that suit a network, and machines that are starved for
// a while: a process that ended is replaced after 3.5 s, a machine that went silent after
// 7.5 s.
func DefaultTimes() Times {
	return Times{
		ProbeEvery: 500 * time.Millisecond, ProbeTimeout: 2 * time.Second,
		Refused: 2 * time.Second, Silent: 6 * time.Second, Left: 5 * time.Minute,
		Grace: 1500 * time.Millisecond,
	}
}

// BatchSize is how many placements go into one command.
const BatchSize = 1000

// retryPause is the pause before failed work is tried again: after losing a race, on a full disk.
const retryPause = time.Second

// Run leads whenever this node is the leader, until ctx ends.
func Run(ctx context.Context, cfg Config) {
	if cfg.Times == (Times{}) {
		cfg.Times = DefaultTimes()
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Shutdowns == nil {
		cfg.Shutdowns = NewShutdowns(func(func(string) bool) bool { return true }, cfg.Now)
	}
	for ctx.Err() == nil {
		leading, changed := cfg.Cluster.Leadership()
		if leading {
			lead(ctx, changed, cfg)
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// lead is one term of leadership, from the barrier until changed is closed. Whatever a leader
// does runs in this scope and ends with it.
func lead(ctx context.Context, changed <-chan struct{}, cfg Config) {
	ctx, cancel := context.WithCancel(ctx)
	lost := make(chan struct{})
	go func() {
		defer close(lost)
		select {
		case <-changed:
			cancel()
		case <-ctx.Done():
		}
	}()
	defer func() { cancel(); <-lost }()

	seen := sightings{}
	for ctx.Err() == nil {
		err := cfg.Cluster.Barrier(ctx)
		if err == nil {
			cfg.Logger.Debug("leading", "index", cfg.Cluster.View().Index())
			err = work(ctx, cfg, seen)
		}
		if ctx.Err() != nil {
			return
		}
		cfg.Logger.Warn("leader's work failed, trying again", "error", err, "in", retryPause)
		_ = pause(ctx, retryPause)
	}
}

// work runs all of a leader's loops until one fails or ctx ends.
func work(ctx context.Context, cfg Config, seen sightings) error {
	clock := newClock(cfg.Cluster.View(), cfg.Now)
	all, ctx := errgroup.WithContext(ctx)
	if cfg.Prober != nil {
		all.Go(func() error { return guarded(func() error { return watchNodes(ctx, cfg, clock) }) })
	}
	if cfg.Runs != nil {
		all.Go(func() error { return guarded(func() error { return cfg.Runs(ctx) }) })
	}
	if cfg.Follows != nil {
		all.Go(func() error { return guarded(func() error { return watchFollowers(ctx, cfg) }) })
	}
	all.Go(func() error { return guarded(func() error { return reconcile(ctx, cfg, clock, seen) }) })
	all.Go(func() error { return guarded(func() error { return runRollouts(ctx, cfg, clock) }) })
	return all.Wait()
}

// guarded turns a panic into an error. A mistake in planning must not end the process, which
// serves requests, and then that of the next leader, and so on.
func guarded(f func() error) (err error) {
	defer func() {
		if v := recover(); v != nil {
			err = fmt.Errorf("panic: %v\n%s", v, debug.Stack())
		}
	}()
	return f()
}

// clock tells the time for the deadlines in the state, which another leader's clock may have
// written. A time in the state that lies in the future proves that this node's clock is behind
// that one. Then the clock starts at that time, so that nothing waits for a day because a clock
// is a day off. A clock that is ahead shortens nothing: deadlines count from their [sightings].
type clock struct {
	source func() time.Time
	began  time.Time // has a monotonic reading
	base   time.Time
}

func newClock(v *state.View, source func() time.Time) clock {
	c := clock{source: source, began: source()}
	c.base = c.began.Round(0).UTC()
	for n := range v.Nodes() {
		if n.StatusSince.After(c.base) {
			c.base = n.StatusSince
		}
	}
	return c
}

func (c clock) now() time.Time { return c.base.Add(c.source().Sub(c.began)) }

// leases adapts Cluster to what the planner asks.
type leases struct {
	Cluster
	now func() time.Time
}

// Ended implements schedule.Leases. The planner's time is that of deadlines; leases use only
// this node's clock.
func (l leases) Ended(node string, _ time.Time) bool { return l.LeaseEnded(node, l.now()) }
