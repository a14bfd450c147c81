package node

import (
	"context"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/server/httpapi"
	"github.com/tenement-fleet/tenement/server/peering"
)

const (
	// A list of instances waits measureWait for new sizes, and activityWait for another node.
	measureWait  = 500 * time.Millisecond
	activityWait = time.Second
)

// meter implements peering.Meter.
type meter struct{ *Node }

// Activity returns the figures of this node's instances with an id; "" is all. It leaves out zeros.
func (n meter) Activity(ctx context.Context, id string) (out []httpapi.Activity) {
	n.usage.sizes.Refresh(ctx, measureWait)
	for in := range n.consensus.View().InstancesOn(n.consensus.ID()) {
		if id != "" && in.ID != id {
			continue
		}
		a := httpapi.Activity{Ref: in.Ref(), Idle: api.Duration(n.router.Idle(in.Ref()).Truncate(time.Second))}
		a.Used = n.usage.sizes.Of(a.Ref)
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
