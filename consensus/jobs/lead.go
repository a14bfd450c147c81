package jobs

import (
	"context"
	"time"

	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/internal/within"
)

// Cluster is what the leader needs of consensus for runs.
type Cluster interface {
	View() *state.View
	PlanRuns(ctx context.Context, plan *state.PlanRuns) error
}

const (
	// Every report of a run changes the state. After an empty plan the leader therefore rests for
	// minRest, and restFactor times as long as it has planned.
	minRest    = 20 * time.Millisecond
	restFactor = 10
	// maxSleep bounds how late the leader notices that its wall clock was set.
	maxSleep = time.Minute
)

// Lead plans at every change and at every time of a schedule, until a write fails or ctx ends. It
// belongs to one term of leadership.
func Lead(ctx context.Context, c Cluster, now func() time.Time) error {
	var away map[string]time.Time
	for ctx.Err() == nil {
		v, began := c.View(), time.Now()
		away = stillAway(v, away, now())
		if plan := Plan(v, now(), away); plan != nil {
			if err := c.PlanRuns(ctx, plan); err != nil {
				return err
			}
		} else {
			within.Pause(ctx, min(time.Second, minRest+restFactor*time.Since(began)))
		}
		select {
		case <-v.Changed():
		case <-time.After(sleepFor(v, now())):
		case <-ctx.Done():
		}
	}
	return context.Cause(ctx)
}

// stillAway returns since when the nodes of active runs have been seen unreachable or removed. The
// times are this leader's own, because those in the state may come from another clock.
func stillAway(v *state.View, before map[string]time.Time, now time.Time) map[string]time.Time {
	away := map[string]time.Time{}
	for r := range v.ActiveRuns() {
		if n, ok := v.Node(r.Node); ok && n.Reachable() {
			continue
		}
		if away[r.Node] = before[r.Node]; away[r.Node].IsZero() {
			away[r.Node] = now
		}
	}
	return away
}

// sleepFor returns how long the same view certainly gives the same plan.
func sleepFor(v *state.View, now time.Time) time.Duration {
	d := maxSleep
	for range v.ActiveRuns() {
		d = time.Second
		break
	}
	for c := range v.JobClocks() {
		if !c.Next.IsZero() {
			d = min(d, c.Next.Sub(now))
		}
	}
	return d
}
