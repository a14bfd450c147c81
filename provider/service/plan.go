package service

import (
	"context"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/tfsdk"
	"github.com/hashicorp/terraform-plugin-framework/types"
	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/provider/internal/managed"
	"github.com/tenement-fleet/tenement/provider/internal/placement"
	"github.com/tenement-fleet/tenement/provider/internal/remote"
	"github.com/tenement-fleet/tenement/provider/internal/secretenv"
)

// plan stores the service for the dry runs of its instances. It reports whether the cluster would
// take the service, and whether the existing instances would still find a node.
func plan(ctx context.Context, p managed.Planning[Model]) {
	secretenv.Plan(ctx, p, func(m *Model) (types.Map, types.List) { return m.Env, m.SecretEnv })
	m := p.Plan
	if m.Name.IsUnknown() || !p.Remote.Known() {
		return
	}
	s, diags := m.Expand(ctx)
	s.SecretEnv, s.Bundle = nil, "" // the cluster gets both in the apply, and they don't affect placement
	p.Response.Diagnostics.Append(diags...)
	if !known(p.Request.Plan) {
		p.Remote.WillPut(s.Name, nil)
		return
	}
	p.Remote.WillPut(s.Name, s)
	if p.State != nil {
		was, _ := p.State.Expand(ctx)
		if was.SecretEnv = nil; same(was, s) {
			return
		}
	}
	decisions, err := p.Remote.Decisions(ctx, s.Name, api.PlanRequest{Service: s}, func(ref api.Ref) bool { return ref.Service == s.Name })
	p.Remote.ReportDecisions(ctx, &p.Response.Diagnostics, remote.Subject{
		Name: "all instances of service " + s.Name, Service: s.Name, In: p.Response.Plan.Schema,
		Blame: func(reason string) path.Path { return blame(s, reason) },
	}, decisions, err)
}

// blame returns the attribute of a service that causes a reason.
func blame(s *api.Service, reason string) path.Path {
	if limit, ok := placement.BlameLimit(reason); ok {
		return path.Root(limit)
	}
	if strings.HasPrefix(reason, "isolation ") {
		return path.Root("isolation")
	}
	if at, ok := placement.Blame(s.Placement, reason); ok {
		return at
	}
	return path.Root("name")
}

// known reports whether everything is known that affects placement. The environment, which often
// has values that only an apply knows, and the bundle don't.
func known(plan tfsdk.Plan) bool {
	var all map[string]tftypes.Value
	if plan.Raw.As(&all) != nil {
		return false
	}
	for name, v := range all {
		if !strings.HasPrefix(name, "env") && name != "secret_env" && name != "bundle" && name != "unready" && !v.IsFullyKnown() {
			return false
		}
	}
	return true
}
