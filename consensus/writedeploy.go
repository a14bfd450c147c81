package consensus

import (
	"cmp"
	"context"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
)

// ChangeService changes parts of a service in one step, and returns it as stored. A call with the
// key of an earlier one has no effect.
func (n *Node) ChangeService(ctx context.Context, name string, change api.ServiceChange, key string) (*api.Service, error) {
	if err := change.Validate(); err != nil {
		return nil, err
	}
	if change.Service != nil {
		declared := *change.Service
		declared.Image = cmp.Or(change.Image, declared.Image)
		s, err := completed(&declared)
		if err != nil {
			return nil, err
		}
		change.Service = &s
	}
	return stored[*api.Service](n.submit(ctx, &state.Command{Deploy: &state.Deploy{Service: name, Change: change, Key: key}}))
}

// SteerRollout pauses, resumes, promotes or aborts a rollout; see [Node.ChangeService].
func (n *Node) SteerRollout(ctx context.Context, name string, action api.RolloutAction, key string) (*api.Service, error) {
	return stored[*api.Service](n.submit(ctx, &state.Command{Steer: &state.Steer{Service: name, Action: action, Key: key}}))
}

// Rollback brings a kept revision back, for 0 the last one that worked; see [Node.ChangeService].
func (n *Node) Rollback(ctx context.Context, name string, revision uint64, key string) (*api.Service, error) {
	return stored[*api.Service](n.submit(ctx, &state.Command{Rollback: &state.Rollback{Service: name, Revision: revision, Key: key}}))
}

// DeployOne gives one instance a revision of its own, or takes that away; see [state.DeployOne].
func (n *Node) DeployOne(ctx context.Context, ref api.Ref, bundle string, revision uint64) (*api.Service, error) {
	if err := ref.Validate(); err != nil {
		return nil, err
	}
	return stored[*api.Service](n.submit(ctx, &state.Command{DeployOne: &state.DeployOne{Ref: ref, Bundle: bundle, Revision: revision}}))
}
