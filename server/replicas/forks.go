package replicas

import (
	"context"
	"os"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/internal/within"
	"github.com/tenement-fleet/tenement/runtime/replica"
)

// fork is the directory that an instance has left here at a failover.
type fork struct {
	failover time.Time
	// found is when this node saw that the directory has writes that the instance lacks. It is zero if the
	// directory has none, or is gone.
	found time.Time
}

func (f fork) shown(now time.Time) bool { return !f.found.IsZero() && now.Sub(f.found) < lossShown }

// leftHere reports whether an instance has failed over from this node, and has not come back.
func (k *Keeper) leftHere(v *state.View, r *api.Replica) bool {
	self := k.cfg.State.ID()
	if r.Failover == nil || r.Failover.Node != self {
		return false
	}
	in, ok := v.Instance(r.Ref())
	return ok && in.Node != self && in.DataAt() != self
}

// HasLostWrites reports whether an instance's directory here has changed after the replica from which
// the instance went on elsewhere. It reads no file.
func (k *Keeper) HasLostWrites(ctx context.Context, ref api.Ref) (has bool) {
	v := k.cfg.State.View()
	r := recordOf(v, ref)
	if !k.leftHere(v, &r) || k.cfg.Instances.IsCopy(ref) {
		return false
	}
	_ = k.cfg.Instances.ReadData(ctx, ref, func(ctx context.Context, root *os.Root) error { // fails without a directory
		has = checkFilled(ctx, root) == nil && replica.ModifiedAfter(ctx, root, r.Failover.TakenAt)
		return nil
	})
	return has
}

// watchForks keeps forks up to date, so that a question about health reads no disk.
func (k *Keeper) watchForks(ctx context.Context) {
	for ctx.Err() == nil {
		v, began := k.cfg.State.View(), time.Now()
		again := k.lookAtForks(ctx, v)
		if within.Pause(ctx, min(time.Minute, max(time.Second, lookShare*time.Since(began)))); !again {
			select {
			case <-v.Changed():
			case <-ctx.Done():
			}
		}
	}
}

// lookAtForks reports whether another look is needed although the state stays the same.
func (k *Keeper) lookAtForks(ctx context.Context, v *state.View) (again bool) {
	all := map[api.Ref]fork{}
	for r := range v.Replicas() {
		if !k.leftHere(v, r) {
			continue
		}
		ref := r.Ref()
		f := k.forks[ref] // only this goroutine writes the map
		switch {
		case f.failover.Equal(r.Failover.At):
			if f.shown(k.cfg.Now()) && k.cfg.Instances.ReadData(ctx, ref, checkFilled) != nil {
				f.found = time.Time{}
			}
		case !k.cfg.Instances.AtRest(ref):
			again = true
			continue
		case k.HasLostWrites(ctx, ref):
			f = fork{r.Failover.At, k.cfg.Now()}
			k.cfg.Logger.Warn("this server has writes that an instance lacks since its failover", "instance", ref)
		default:
			f = fork{failover: r.Failover.At}
		}
		all[ref], again = f, again || f.shown(k.cfg.Now())
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.forks = all
	return again
}
