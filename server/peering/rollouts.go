package peering

import (
	"context"

	"github.com/tenement-fleet/tenement/api"
)

// Rollouts answers the leader's questions during a rollout.
type Rollouts interface {
	// Prepare fetches a bundle in the background, and reports whether it is here.
	Prepare(bundle string) (ready bool, err error)
	// Answers counts the requests to this node's instances of a service, by revision.
	Answers(service string) map[uint64]api.Answers
}

// RolloutQuery names what the leader asks about.
type RolloutQuery struct {
	Service string `json:"service,omitempty"`
	Bundle  string `json:"bundle,omitempty"`
}

// The leader's questions during a rollout.
var (
	PrepareBundle = atNode("POST /rollout/prepare", nodes, func(_ context.Context, r request, q RolloutQuery) (bool, error) {
		return r.Rollouts.Prepare(q.Bundle)
	})
	CountAnswers = atNode("POST /rollout/answers", nodes, func(_ context.Context, r request, q RolloutQuery) (map[uint64]api.Answers, error) {
		return r.Rollouts.Answers(q.Service), nil
	})
)
