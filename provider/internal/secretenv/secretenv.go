// Package secretenv handles the attributes env, env_wo, env_wo_version and secret_env, which
// services and instances have alike.
package secretenv

import (
	"context"
	"maps"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/tenement-fleet/tenement/provider/internal/managed"
)

// Plan plans the names of the secret variables, so that a plan shows a new or missing one, also if
// somebody else has changed them. The function of returns a model's env and secret_env.
func Plan[M any](ctx context.Context, p managed.Planning[M], of func(*M) (types.Map, types.List)) {
	var given types.Map
	p.Response.Diagnostics.Append(p.Request.Config.GetAttribute(ctx, path.Root("env_wo"), &given)...)
	env, proposed := of(p.Plan)
	names := slices.Sorted(maps.Keys(managed.Map(given)))
	if given.IsNull() && p.State != nil {
		_, has := of(p.State)
		names = without(managed.Texts(has), managed.Map(env))
	}
	planned := managed.TextList(types.ListNull(types.StringType), names)
	if given.IsUnknown() || given.IsNull() && len(names) > 0 && env.IsUnknown() {
		planned = types.ListUnknown(types.StringType)
	}
	if !planned.Equal(proposed) {
		p.Response.Diagnostics.Append(p.Response.Plan.SetAttribute(ctx, path.Root("secret_env"), planned)...)
	}
}

// Add returns the plain variables together with env_wo, and the names of the secret ones. Until
// env_wo_version changes it gives only the name of a variable that the object has, which keeps the
// value: an ephemeral value may differ in every run.
func Add[O any](ctx context.Context, s managed.Secrets[O], plain map[string]string, has []string) (map[string]string, []string, diag.Diagnostics) {
	var given types.Map
	diags := s.Config.GetAttribute(ctx, path.Root("env_wo"), &given)
	if given.IsNull() {
		return plain, without(has, plain), diags
	}
	var was, is types.Int64
	diags.Append(s.Plan.GetAttribute(ctx, path.Root("env_wo_version"), &is)...)
	if s.Current != nil {
		diags.Append(s.State.GetAttribute(ctx, path.Root("env_wo_version"), &was)...)
	}
	env, values := map[string]string{}, managed.Map(given)
	maps.Copy(env, plain)
	for name, value := range values {
		if !slices.Contains(has, name) || !was.Equal(is) {
			env[name] = value
		}
	}
	return env, slices.Sorted(maps.Keys(values)), diags
}

// without returns the names that no plain variable has.
func without(names []string, plain map[string]string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { _, ok := plain[name]; return ok })
}

// Flatten returns env for the state. It leaves out the variables that the state knows as secret,
// also one that somebody else has made plain. The next plan shows that.
func Flatten(was types.Map, secret types.List, plain map[string]string) types.Map {
	plain = maps.Clone(plain)
	for _, name := range managed.Texts(secret) {
		delete(plain, name)
	}
	return managed.TextMap(was, plain)
}

// Check refuses a variable that is both plain and secret.
func Check(env, envWO types.Map) diag.Diagnostics {
	var diags diag.Diagnostics
	plain := managed.Map(env)
	for _, name := range slices.Sorted(maps.Keys(managed.Map(envWO))) {
		if _, twice := plain[name]; twice {
			diags.AddAttributeError(path.Root("env_wo").AtMapKey(name), "Variable set twice", name+" is in env and in env_wo: keep one of the two.")
		}
	}
	return diags
}
