package node

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/internal/proc"
	"github.com/tenement-fleet/tenement/internal/within"
	"github.com/tenement-fleet/tenement/runtime/agent"
	"github.com/tenement-fleet/tenement/runtime/fence"
	"github.com/tenement-fleet/tenement/server/peering"
)

// A node needs a lease to run instances with on_disconnect = "stop". The node counts the lease from
// before its request, and the leader from after its answer. The leader answers only after a quorum has
// confirmed its leadership. No two clocks are ever compared.
const (
	leaseTerm = 10 * time.Second
	leaseAsk  = leaseTerm / 4
	// leaseGrace is the time that such an instance has to stop after the lease has ended. The leader
	// adds it to the term, with time for a kill and a margin for clock drift.
	leaseGrace = 5 * time.Second
	leaseEnd   = leaseTerm + leaseGrace + 2*time.Second
	// leaseKill is the time from the lease's end until the guard kills the programs.
	leaseKill = leaseGrace + time.Second
)

// lease is this node's permission to run single-writer instances.
type lease struct {
	node  currentViewer
	calls *peering.Cluster
	log   *slog.Logger
	// now returns the time since boot, suspension included.
	now   func() time.Duration
	until atomic.Int64 // by the clock of now; 0 before the first lease
	// fence kills the programs when this process can't. It is nil in tests.
	fence *fence.Fence
	// fences reports whether a program that was started under a lease may still run. Its service may
	// have changed since.
	fences func() bool
}

func newLease(node currentViewer, calls *peering.Cluster, log *slog.Logger) *lease {
	return &lease{node: node, calls: calls, log: log, now: fence.Now, fences: func() bool { return true }}
}

func (l *lease) held() bool { return l.left() > 0 }

// left returns the remaining time of the lease.
func (l *lease) left() time.Duration { return time.Duration(l.until.Load()) - l.now() }

// resumeGuard guards the programs that an earlier process left running. If their lease has ended, they
// are killed before this node waits for anything.
func (l *lease) resumeGuard(runDir string) error {
	if l.fence == nil {
		return nil
	}
	if l.alone() {
		return l.fence.Rest()
	}
	found, err := agent.AnyFenced(runDir, proc.BootID())
	if err == nil && found {
		err = l.fence.Watch()
	}
	if err != nil {
		return fmt.Errorf("guard programs that must not run twice: %w", err)
	}
	return nil
}

// alone reports whether this is the only node, so that nothing can run twice.
func (l *lease) alone() bool {
	n := 0
	for range l.node.View().Nodes() {
		n++
	}
	return n < 2
}

// extendGuard tells the guard the end of a new lease.
func (l *lease) extendGuard(until time.Duration) error {
	switch {
	case l.fence == nil:
		return nil
	case l.alone():
		return l.fence.Rest()
	default:
		return l.fence.Extend(until + leaseKill)
	}
}

// restGuard tells the guard that no program here needs a lease.
func (l *lease) restGuard() {
	if l.fence == nil {
		return
	}
	if err := l.fence.Rest(); err != nil {
		l.log.Warn("the guard of leases does not rest", "error", err)
	}
}

// close leaves the running programs to the guard.
func (l *lease) close() error {
	if l.fence == nil {
		return nil
	}
	if !l.fences() {
		l.restGuard()
	}
	return l.fence.Close()
}

// acquire takes the lease, if one is needed, before the agent adopts running programs. The agent would
// otherwise stop programs that no other node may replace yet.
func (l *lease) acquire(ctx context.Context) {
	for end := time.Now().Add(leaseTerm / 2); l.needed() && !l.held() && time.Now().Before(end); {
		l.renew(ctx)
		if l.held() {
			return
		}
		if !within.Pause(ctx, 100*time.Millisecond) {
			return
		}
	}
}

// run keeps the lease while this node has instances that need one. Changed is called
// whenever it was gained or lost.
func (l *lease) run(ctx context.Context, changed func()) {
	held := l.held()
	for {
		needed := l.needed()
		if needed {
			l.renew(ctx)
		} else {
			l.restGuard()
		}
		if now := l.held(); now != held {
			held = now
			changed()
		}
		wait := leaseAsk
		if held {
			wait = min(wait, l.left()) // to notice its end at once
		}
		if wait = max(wait, 10*time.Millisecond); needed {
			within.Pause(ctx, wait)
		} else {
			l.awaitNeed(ctx, wait)
		}
		if ctx.Err() != nil {
			return
		}
	}
}

// awaitNeed pauses until a service needs a lease, for d at most. Its instances refuse requests until
// the node has one.
func (l *lease) awaitNeed(ctx context.Context, d time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	for v := l.node.View(); ctx.Err() == nil && !anyLeased(v); v = l.node.View() {
		select {
		case <-v.Changed():
		case <-ctx.Done():
		}
	}
}

// needed reports whether anything here must not run without a lease.
func (l *lease) needed() bool { return anyLeased(l.node.View()) || l.fences() }

func anyLeased(v *state.View) bool {
	for s := range v.Services() {
		if s.Disconnect() == api.DisconnectStop {
			return true
		}
	}
	return false
}

func (l *lease) renew(ctx context.Context) {
	began := l.now()
	ctx, cancel := context.WithTimeout(ctx, leaseAsk)
	defer cancel()
	_, err := peering.GrantLease.Try(ctx, l.calls, peering.Empty{})
	if err == nil {
		// A node that was cut off must not start an instance that has moved since. So the lease counts
		// only after this node has caught up with the leader.
		_, err = l.node.ConsistentView(ctx)
	}
	if err != nil {
		return
	}
	if err := l.extendGuard(began + leaseTerm); err != nil {
		l.log.Error("no lease without a guard: what must never run twice does not run here", "error", err)
		return
	}
	l.until.Store(int64(began + leaseTerm))
}
