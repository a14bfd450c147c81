package node

import (
	"context"
	"sync"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/within"
	"github.com/tenement-fleet/tenement/server/httpapi"
	"github.com/tenement-fleet/tenement/server/peering"
)

const (
	// A list of instances waits measureWait for new sizes, and activityWait for another node.
	measureWait  = 500 * time.Millisecond
	activityWait = time.Second
	// Measuring takes at most 1/measureShare of the time, however often clients ask.
	measureShare = 20
)

// sizes measures the data of this node's instances when somebody asks, and remembers the result.
type sizes struct {
	wanted chan chan struct{} // run closes the channel that it receives once it has measured
	used   sync.Map           // api.Ref to api.Size
}

// measureSizes serves n.sizes until ctx ends.
func (n *Node) measureSizes(ctx context.Context) {
	here := n.specs()
	for {
		var done chan struct{}
		select {
		case done = <-n.sizes.wanted:
		case <-ctx.Done():
			return
		}
		began := time.Now()
		for ref := range n.sizes.used.Range {
			if _, ok := here.Assignment(ref.(api.Ref)); !ok {
				n.sizes.used.Delete(ref)
			}
		}
		for a := range here.Assigned {
			if u, err := n.storage.Usage(ctx, a.Instance.Ref()); ctx.Err() != nil {
				break
			} else if err == nil && u.Used > 0 {
				n.sizes.used.Store(a.Instance.Ref(), u.Used)
			} else if err == nil {
				n.sizes.used.Delete(a.Instance.Ref())
			}
		}
		close(done)
		within.Pause(ctx, measureShare*time.Since(began))
	}
}

// refresh asks for new sizes and waits briefly. It returns at once if it is too early to measure again.
func (s *sizes) refresh(ctx context.Context) {
	done := make(chan struct{})
	select {
	case s.wanted <- done:
	default:
		return
	}
	select {
	case <-done:
	case <-time.After(measureWait):
	case <-ctx.Done():
	}
}

// meter implements peering.Meter.
type meter struct{ *Node }

// Activity returns the figures of this node's instances with an id; "" is all. It leaves out zeros.
func (n meter) Activity(ctx context.Context, id string) (out []httpapi.Activity) {
	n.sizes.refresh(ctx)
	for in := range n.consensus.View().InstancesOn(n.consensus.ID()) {
		if id != "" && in.ID != id {
			continue
		}
		a := httpapi.Activity{Ref: in.Ref(), Idle: api.Duration(n.router.Idle(in.Ref()).Truncate(time.Second))}
		if used, ok := n.sizes.used.Load(a.Ref); ok {
			a.Used = used.(api.Size)
		}
		requests, took := n.router.Served(a.Ref)
		a.Requests, a.Took = requests, api.Duration(took)
		if a.Idle > 0 || a.Used > 0 || a.Requests > 0 {
			out = append(out, a)
		}
	}
	return out
}

// activity is [meter.Activity] of all nodes that answer in time.
func (n *Node) activity(ctx context.Context, id string) []httpapi.Activity {
	out := meter{n}.Activity(ctx, id)
	ctx, cancel := context.WithTimeout(ctx, activityWait)
	defer cancel()
	for _, part := range peering.Activity.Gather(ctx, n.calls, peering.ActivityQuery{ID: id}) {
		out = append(out, part...)
	}
	return out
}
