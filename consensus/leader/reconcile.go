package leader

import (
	"context"
	"slices"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/schedule"
	"github.com/tenement-fleet/tenement/consensus/state"
)

// idlePause is the pause after an empty plan. Otherwise instances that no node can take would keep
// the leader busy with every report.
const idlePause = 50 * time.Millisecond

// leasePause is how often the leader looks whether a lease, or a machine's shutdown, has ended,
// while one matters.
const leasePause = 250 * time.Millisecond

// reconcile plans and places on every change and at every deadline, until something
// fails or ctx ends.
func reconcile(ctx context.Context, cfg Config, clock clock, seen sightings) error {
	c := cfg.Cluster
	ahead := &copiesAhead{copy: cfg.CopyAhead, ended: make(chan struct{}, 1)}
	defer ahead.close()
	for {
		now := clock.now()
		var off []string
		v := seen.look(c.View(), now, cfg.Now())
		v.shuttingDown, off = cfg.Shutdowns.look()
		plan := ahead.filter(ctx, v, schedule.PlanWithReasons(v, now, leases{c, cfg.Now}))
		plan, held := withHandover(ctx, cfg, v.View, plan)
		plan = append(plan, stayed(v.View, off)...)
		for batch := range slices.Chunk(plan, BatchSize) {
			if err := c.Place(ctx, batch); err != nil {
				return err
			}
		}
		if err := endMoves(ctx, c, v.View); err != nil {
			return err
		}
		cfg.Shutdowns.done(v.shuttingDown, off)
		if at, ok := firstRetired(v.View); ok && !now.Before(at.Add(api.RetiredFor)) {
			if err := c.EndRetired(ctx, now.Add(-api.RetiredFor)); err != nil {
				return err
			}
		}
		if len(plan) == 0 && (held || len(ahead.all) > 0 || stuck(v.View)) {
			if err := pause(ctx, idlePause); err != nil {
				return err
			}
		}
		if err := nextChange(ctx, v, now, clock, cfg.Shutdowns, ahead.ended, held); err != nil {
			return err
		}
	}
}

// nextChange waits until the plan could be another one. Any change since v, our own placements
// included, has closed the channel of v already: the next round sees all changes at once.
// Deadlines count from the time of the last plan, because one may have passed since. Held says that
// a node has refused a handover: no change of the state need tell that it follows again.
func nextChange(ctx context.Context, v patientView, planned time.Time, clock clock, off *Shutdowns, copied <-chan struct{}, held bool) error {
	var timer <-chan time.Time
	now := clock.now()
	at, ok := nextDeadline(v, planned)
	if soon := now.Add(leasePause); (held || overdue(v, now) || off.any()) && (!ok || soon.Before(at)) {
		at, ok = soon, true
	}
	if ok {
		timer = time.After(at.Sub(now))
	}
	select {
	case <-v.Changed():
		return nil
	case <-timer:
		return nil
	case <-copied:
		return nil
	case <-off.told:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func nextDeadline(v patientView, now time.Time) (time.Time, bool) {
	place, some := schedule.NextDeadline(v, now)
	if retired, ok := firstRetired(v.View); ok && (!some || retired.Add(api.RetiredFor).Before(place)) {
		place, some = retired.Add(api.RetiredFor), true
	}
	return place, some
}

// stuck reports whether there is an instance that no node can take or execute.
func stuck(v *state.View) bool {
	for range v.InstancesOn("") {
		return true
	}
	for i := range v.Unfit() {
		if _, unfit := i.Unfit[i.Node]; unfit {
			return true
		}
	}
	return false
}

// overdue reports whether a lost node has instances that wait for the end of its lease. No change
// of the state will tell of that end.
func overdue(v patientView, now time.Time) bool {
	for n := range v.Nodes() {
		lost := n.Status == api.NodeDown && !now.Before(n.Deadline) || n.Status == api.NodeLeft && n.Eligibility == api.EligibilityDraining
		if !lost {
			continue
		}
		for i := range v.InstancesOn(n.ID) {
			if s, ok := v.Service(i.Service); ok && s.Disconnect() == api.DisconnectStop && (!i.BoundToData(s) || v.ReplicaAt(i) != "") {
				return true
			}
		}
	}
	return false
}

// firstRetired returns when the instance that has been retired longest was retired.
func firstRetired(v *state.View) (first time.Time, ok bool) {
	for i := range v.Retired() {
		if !ok || i.RetiredAt.Before(first) {
			first, ok = *i.RetiredAt, true
		}
	}
	return first, ok
}

// endMoves ends moves whose previous node was lost meanwhile: nothing serves there any more.
func endMoves(ctx context.Context, c Cluster, v *state.View) error {
	for i := range v.Moving() {
		if i.Previous == nil {
			continue
		}
		if n, ok := v.Node(i.Previous.Node); ok && n.Reachable() {
			continue
		}
		if err := c.EndMove(ctx, state.EndMove{Ref: i.Ref(), Generation: i.Generation}); err != nil {
			return err
		}
	}
	return nil
}

// pause waits for d, or returns why ctx ended.
func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
