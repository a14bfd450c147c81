package node

import (
	"context"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/server/httpapi"
	"github.com/tenement-fleet/tenement/server/peering"
)

var _ httpapi.Deployer = cluster{}

// ChangeService refuses to declare a service that no node can run.
func (c cluster) ChangeService(ctx context.Context, name string, change api.ServiceChange, key string) (*api.Service, error) {
	if change.Service != nil {
		if err := c.checkRunnable(change.Service); err != nil {
			return nil, err
		}
	}
	return c.Node.ChangeService(ctx, name, change, key)
}

// History implements httpapi.Deployer.
func (c cluster) History(name string) (*api.History, bool) { return c.Node.View().History(name) }

// rolloutTarget is this node as the leader's rollouts see it.
type rolloutTarget struct{ *Node }

// Prepare implements peering.Rollouts.
func (n rolloutTarget) Prepare(bundle string) (bool, error) { return n.bundles.Prepare(bundle) }

// Answers implements peering.Rollouts.
func (n rolloutTarget) Answers(service string) map[uint64]api.Answers {
	return n.router.Answers(service)
}

// rolloutTargets asks any node, this one included.
type rolloutTargets struct{ *Node }

// Fetch implements leader.Servers.
func (n rolloutTargets) Fetch(ctx context.Context, node, bundle string) (bool, error) {
	if node == n.consensus.ID() {
		return rolloutTarget(n).Prepare(bundle)
	}
	return peering.PrepareBundle.Send(ctx, n.peers.Client.To(node), peering.RolloutQuery{Bundle: bundle})
}

// Answers implements leader.Servers.
func (n rolloutTargets) Answers(ctx context.Context, node, service string) (map[uint64]api.Answers, error) {
	if node == n.consensus.ID() {
		return rolloutTarget(n).Answers(service), nil
	}
	return peering.CountAnswers.Send(ctx, n.peers.Client.To(node), peering.RolloutQuery{Service: service})
}
