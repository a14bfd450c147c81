package node

import (
	"context"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus"
	"github.com/tenement-fleet/tenement/proxy/route"
	"github.com/tenement-fleet/tenement/runtime/agent"
	"github.com/tenement-fleet/tenement/server/peering"
)

// requests creates and wakes instances for the proxy.
type requests struct {
	node   *consensus.Node
	router *route.Router
	pump   *pump
	agent  *agent.Agent
}

// Create implements proxy.Creator: it returns once the new instance is placed and the
// routing table knows it.
func (r requests) Create(ctx context.Context, ref api.Ref) error {
	in := &api.Instance{Service: ref.Service, ID: ref.ID, Source: api.SourceRequest}
	if _, err := r.node.PutInstance(asNode(ctx, r.node), in, nil); err != nil {
		return err
	}
	_, index, err := peering.AwaitOwner(ctx, r.node, ref)
	if err != nil {
		return err
	}
	return r.pump.waitFor(ctx, index)
}

// Wake implements proxy.Waker. It first waits until the instance is placed. If the instance is on
// another node, or moves there, Wake waits until that node is reachable.
func (r requests) Wake(ctx context.Context, ref api.Ref) error {
	for {
		id, _, err := peering.AwaitOwner(ctx, r.node, ref)
		if err != nil {
			return err
		}
		if id != r.node.ID() {
			return awaitRemote(ctx, r.node, r.router, ref)
		}
		err = r.agent.Wake(agent.Because(ctx, "a request came"), ref)
		if in, ok := r.node.View().Instance(ref); err == nil || !ok || in.Node == id {
			return err
		}
	}
}

// remoteLook is the time between two checks whether another node is reachable again.
const remoteLook = 100 * time.Millisecond

// awaitRemote waits until requests can reach an instance on another node, or until it moves here.
func awaitRemote(ctx context.Context, node *consensus.Node, router *route.Router, ref api.Ref) error {
	look := time.NewTicker(remoteLook)
	defer look.Stop()
	for {
		v := node.View()
		in, ok := v.Instance(ref)
		switch {
		case !ok:
			return api.Errorf(api.CodeNotFound, "find instance %s: there is none", ref)
		case in.Node == node.ID() || router.IsOpen(ref):
			return nil
		}
		select {
		case <-v.Changed():
		case <-look.C:
		case <-ctx.Done():
			return api.Errorf(api.CodeTimeout, "wait for instance %s: its node does not answer: %w", ref, context.Cause(ctx))
		}
	}
}
