package main

import (
	"context"
	"slices"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
)

func awaitsPull(s *api.Service) bool {
	r := s.Rollout
	return r != nil && r.Pulls && r.Phase == api.PhaseBuild && r.State != api.RolloutHalted && r.State != api.RolloutPaused
}

// explainPulls gives a reason to the rollouts that wait for an image, if no server can run one.
func explainPulls(ctx context.Context, c *client.Client, services []*api.Service) {
	if slices.ContainsFunc(services, awaitsPull) {
		nodes, _ := c.Nodes(ctx) // only for advice
		explainPullsBy(nodes, services)
	}
}

func explainedServices(c *client.Client, ctx context.Context) ([]*api.Service, error) { //nolint:revive // as a method of the client
	services, err := c.Services(ctx)
	explainPulls(ctx, c, services)
	return services, err
}

func explainPullsBy(nodes []*api.Member, services []*api.Service) {
	if len(nodes) == 0 || slices.ContainsFunc(nodes, func(n *api.Member) bool { return n.Lacks[api.LacksImages] == "" }) {
		return
	}
	for _, s := range services {
		if awaitsPull(s) {
			s.Rollout.Reason = "no server can run its image: " + nodes[0].Lacks[api.LacksImages]
		}
	}
}

// rolloutText says how far a service's rollout is, or why its pull can't begin.
func rolloutText(s *api.Service) string {
	if awaitsPull(s) && s.Rollout.Reason != "" {
		return s.Rollout.Reason
	}
	return s.Rollout.String()
}
