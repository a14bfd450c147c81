package leader

import (
	"context"
	"slices"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/schedule"
	"github.com/tenement-fleet/tenement/consensus/state"
)

// handoverWait bounds the questions of one plan to draining nodes.
const handoverWait = 500 * time.Millisecond

// withHandover drops the placements that take an instance from a draining node that could not hand it
// over, and reports whether it has dropped any. It asks the node: the state says "behind" only
// after minBehind answers, and a drain moves all sleepers at once.
func withHandover(ctx context.Context, cfg Config, v *state.View, plan []state.Placement) (ready []state.Placement, held bool) {
	if cfg.Follows == nil || len(plan) == 0 {
		return plan, false
	}
	ctx, cancel := context.WithTimeout(ctx, handoverWait)
	defer cancel()
	refuses := map[string]bool{cfg.Cluster.ID(): false}
	ready = slices.DeleteFunc(plan, func(p state.Placement) bool {
		from := drainedFrom(v, p.Ref)
		if _, asked := refuses[from]; !asked && from != "" {
			refuses[from] = cfg.Follows(ctx, from) != nil
		}
		return refuses[from]
	})
	return ready, len(ready) < len(plan)
}

// drainedFrom returns the draining node that has to hand an instance over; "" for none.
func drainedFrom(v *state.View, ref api.Ref) string {
	i, ok := v.Instance(ref)
	if !ok {
		return ""
	}
	n, placed := v.Node(i.Node)
	s, known := v.Service(i.Service)
	if placed && known && n.Reachable() && n.Eligibility == api.EligibilityDraining && schedule.NeedsHandover(s, i) {
		return n.ID
	}
	return ""
}
