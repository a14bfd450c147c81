package service

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
	"github.com/tenement-fleet/tenement/provider/internal/managed"
	"github.com/tenement-fleet/tenement/provider/internal/secretenv"
)

// secrets adds env_wo to the environment.
func secrets(ctx context.Context, s managed.Secrets[api.Service]) (diags diag.Diagnostics) {
	var has []string
	if s.Current != nil {
		has = s.Current.SecretEnv
	}
	s.To.Env, s.To.SecretEnv, diags = secretenv.Add(ctx, s, s.To.Env, has)
	return diags
}

func check(_ context.Context, m *Model) diag.Diagnostics { return secretenv.Check(m.Env, m.EnvWO) }

// rotation is in the private state after a change of env_wo_version, while its values hold.
type rotation struct {
	Program  uint64 `json:"program"`  // the first revision with the new values
	Index    uint64 `json:"index"`    // of the write
	Former   *int64 `json:"former"`   // env_wo_version before the write
	Promoted bool   `json:"promoted"` // the rollout of the values has ended
}

const rotationKey = "rotation"

// trackSecrets gives the state its former env_wo_version once the former values hold again: the
// rollout has gone back, or somebody has rolled back since. Nothing else would show that in a plan.
func trackSecrets(ctx context.Context, c *client.Client, before, m *Model, s *api.Service, private managed.Private) diag.Diagnostics {
	text, diags := private.GetKey(ctx, rotationKey)
	var r rotation
	switch noted := json.Unmarshal(text, &r) == nil; {
	case before != nil && noted && !r.Promoted:
		r.Program, r.Index = s.Program(), s.Revision
	case before != nil && !before.EnvWOVersion.Equal(m.EnvWOVersion):
		r = rotation{Program: s.Program(), Index: s.Revision, Former: before.EnvWOVersion.ValueInt64Pointer()}
	case !noted, before != nil, s.Revision < r.Index: // the last: this server lags
		return diags
	}
	undone, err := r.undone(ctx, c, s)
	if err != nil && ctx.Err() == nil {
		diags.AddWarning("Cannot tell whether service "+s.Name+" still has the values of env_wo", err.Error())
	}
	r.Promoted = r.Promoted || s.Rollout == nil
	text, _ = json.Marshal(r) // plain values
	if undone {
		text, m.EnvWOVersion = nil, types.Int64PointerValue(r.Former)
	}
	return append(diags, private.SetKey(ctx, rotationKey, text)...)
}

// undone reports whether the service has lost the values. A deploy inherits the values of the
// revision before it, so only the history shows a rollback that a deploy has followed.
func (r rotation) undone(ctx context.Context, c *client.Client, s *api.Service) (bool, error) {
	older := func(program uint64) bool { return program != r.Program && program <= r.Index }
	switch {
	case s.Program() == r.Program:
		return false, nil
	case !r.Promoted || older(s.Program()):
		return true, nil
	}
	h, err := c.History(ctx, s.Name)
	if err != nil {
		return false, err
	}
	for _, e := range slices.Backward(h.Entries) {
		if e.Kind == api.HistoryRollback && e.Index > r.Index {
			return older(e.Revision), nil
		}
	}
	return false, nil
}
