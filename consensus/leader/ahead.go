package leader

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/schedule"
	"github.com/tenement-fleet/tenement/consensus/state"
)

// copiesAhead holds back the moves of a drain while the data are copied to the new node. The next
// leader begins anew.
type copiesAhead struct {
	copy  func(ctx context.Context, ref api.Ref, to string) bool
	all   map[api.Ref]*copyAhead
	ended chan struct{} // capacity 1
	wg    sync.WaitGroup
}

type copyAhead struct {
	state.Placement
	cancel context.CancelFunc
	copied atomic.Pointer[bool] // nil while the copy goes on
}

func (c *copiesAhead) close() {
	for _, one := range c.all {
		one.cancel()
	}
	c.wg.Wait()
}

// filter returns the placements that need not wait. It calls off the copies that the plan has no use for.
func (c *copiesAhead) filter(ctx context.Context, v patientView, plan []state.Placement) (ready []state.Placement) {
	if c.copy == nil {
		return plan
	}
	wanted := map[api.Ref]*copyAhead{}
	var redirected []state.Placement
	for _, p := range plan {
		i, ok := v.Instance(p.Ref)
		one := c.all[p.Ref]
		begun := one != nil && one.Generation == p.Generation
		if !ok || !drainedWithData(v, i) || !begun && !i.State().Serving() {
			ready = append(ready, p)
			continue
		}
		if !begun {
			one = c.begin(ctx, p)
		}
		wanted[p.Ref] = one
		copied := one.copied.Load()
		if copied == nil {
			continue
		}
		ready = append(ready, p)
		if *copied && one.Node != p.Node && redirected == nil { // the node with the copy beats a better one
			if there, err := schedule.Move(v, i, one.Node); err == nil {
				from, _ := v.Node(i.Node) // Move has found it
				there.Why = from.Name + " is draining: a copy of its data is there"
				redirected = append(redirected, there)
			}
		}
	}
	for ref, one := range c.all {
		if wanted[ref] != one {
			one.cancel()
		}
	}
	if c.all = wanted; redirected != nil {
		return redirected // the rest of the plan may have counted on that room
	}
	return ready
}

func (c *copiesAhead) begin(ctx context.Context, p state.Placement) *copyAhead {
	ctx, cancel := context.WithCancel(ctx)
	one := &copyAhead{Placement: p, cancel: cancel}
	c.wg.Go(func() {
		defer cancel()
		one.copied.Store(new(c.copy(ctx, p.Ref, p.Node)))
		select {
		case c.ended <- struct{}{}:
		default:
		}
	})
	return one
}

// drainedWithData reports whether an instance has data on a draining node that has time to send them.
func drainedWithData(v patientView, i *api.Instance) bool {
	n, placed := v.Node(i.Node)
	s, known := v.Service(i.Service)
	return placed && known && n.Reachable() && n.Eligibility == api.EligibilityDraining &&
		!slices.Contains(v.shuttingDown, n.ID) && i.DataAt() == i.Node && i.HasData(s)
}
