package route

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/provider/internal/managed"
)

// GuardSpec is an api.Guard in Terraform's types, without its passwords.
type GuardSpec struct {
	Allow            types.List `tfsdk:"allow"`
	Users            types.List `tfsdk:"users"`
	OpenDefaultHosts types.Bool `tfsdk:"open_default_hosts"`
}

// expand returns the guard; nil if it asks for nothing.
func (m *GuardSpec) expand() *api.Guard {
	g := &api.Guard{Allow: managed.Texts(m.Allow), OpenDefaultHosts: m.OpenDefaultHosts.ValueBool()}
	for _, name := range managed.Texts(m.Users) {
		g.Users = append(g.Users, api.GuardUser{Name: name})
	}
	if g.Empty() {
		return nil
	}
	return g
}

// flatten makes the model describe a guard. The cluster keeps no open_default_hosts without a guard, so
// the model keeps its own then.
func (m *GuardSpec) flatten(g *api.Guard) {
	g = cmp.Or(g, &api.Guard{})
	m.Allow, m.Users = managed.TextList(m.Allow, g.Allow), managed.TextList(types.ListNull(types.StringType), g.UserNames())
	if !g.Empty() && g.OpenDefaultHosts != m.OpenDefaultHosts.ValueBool() {
		m.OpenDefaultHosts = types.BoolValue(g.OpenDefaultHosts)
	}
}

func withGuard(all map[string]schema.Attribute) map[string]schema.Attribute {
	maps.Copy(all, map[string]schema.Attribute{
		"allow": schema.ListAttribute{
			Optional: true, ElementType: types.StringType,
			MarkdownDescription: "Addresses and networks that may come in, IPv4 and IPv6. All others get 403. An empty list lets every address in. " +
				"A route with users asks these addresses for a password too.",
		},
		"passwords_wo": schema.MapAttribute{
			Optional: true, Sensitive: true, WriteOnly: true, ElementType: types.StringType,
			MarkdownDescription: "Passwords by user name, for HTTP Basic. Terraform keeps them neither in the state nor in the plan. Write-only: needs Terraform 1.11. " +
				"A password is written when its user is new, and when `passwords_wo_version` changes. Left out, the route keeps the users that it has; `{}` removes them.",
		},
		"passwords_wo_version": schema.Int64Attribute{Optional: true, MarkdownDescription: "Change it to have the values of `passwords_wo` written again. No plan notices a password that was changed elsewhere."},
		"users": schema.ListAttribute{
			Computed: true, ElementType: types.StringType,
			MarkdownDescription: "The names of the users who have a password.",
		},
		"open_default_hosts": schema.BoolAttribute{
			Optional:            true,
			MarkdownDescription: "Whether the backends' default hosts stay open. Default `false`: addresses and passwords are checked there too, for the route's paths.",
		},
	})
	return all
}

// planUsers plans the names of the users, so that a plan shows a new or missing one.
func planUsers(ctx context.Context, p managed.Planning[Model]) {
	var given types.Map
	p.Response.Diagnostics.Append(p.Request.Config.GetAttribute(ctx, path.Root("passwords_wo"), &given)...)
	names := slices.Sorted(maps.Keys(managed.Map(given)))
	if given.IsNull() && p.State != nil {
		names = managed.Texts(p.State.Users)
	}
	planned := managed.TextList(types.ListNull(types.StringType), names)
	if given.IsUnknown() {
		planned = types.ListUnknown(types.StringType)
	}
	if !planned.Equal(p.Plan.Users) {
		p.Response.Diagnostics.Append(p.Response.Plan.SetAttribute(ctx, path.Root("users"), planned)...)
	}
}

// secrets adds passwords_wo to the guard. A stored user keeps the password until passwords_wo_version
// changes: an ephemeral value may differ in every run.
func secrets(ctx context.Context, s managed.Secrets[api.Route]) diag.Diagnostics {
	var given types.Map
	var was, is types.Int64
	var stored *api.Guard
	diags := s.Config.GetAttribute(ctx, path.Root("passwords_wo"), &given)
	diags.Append(s.Plan.GetAttribute(ctx, path.Root("passwords_wo_version"), &is)...)
	if s.Current != nil {
		stored = s.Current.Guard
		diags.Append(s.State.GetAttribute(ctx, path.Root("passwords_wo_version"), &was)...)
	}
	g := cmp.Or(s.To.Guard, &api.Guard{})
	if !given.IsNull() {
		var open types.Bool
		diags.Append(s.Plan.GetAttribute(ctx, path.Root("open_default_hosts"), &open)...)
		g.Users, g.OpenDefaultHosts = nil, open.ValueBool()
		for name, password := range managed.Map(given) {
			if was.Equal(is) && slices.Contains(stored.UserNames(), name) {
				password = ""
			}
			g.Users = append(g.Users, api.GuardUser{Name: name, Password: password})
		}
		g.SetDefaults()
	}
	if stored != nil || !g.Empty() { // only an empty guard removes one, and older servers refuse the field
		s.To.Guard = g
	}
	return diags
}

// check validates the users and the known passwords. No message repeats a password.
func check(_ context.Context, m *Model) (diags diag.Diagnostics) {
	var g api.Guard
	all := m.PasswordsWO.Elements()
	for _, name := range slices.Sorted(maps.Keys(all)) {
		g.Users = append(g.Users, api.GuardUser{Name: name})
		if password, ok := all[name].(types.String); ok && !password.IsUnknown() && !api.ValidPassword(password.ValueString()) {
			diags.AddAttributeError(path.Root("passwords_wo"), "Invalid password", "The password of "+name+" must be "+api.WantPassword+".")
		}
	}
	for _, f := range api.FieldsOf(g.Validate()) {
		diags.AddAttributeError(path.Root("passwords_wo"), "Invalid user", "Got "+f.Got+", want "+f.Want+".")
	}
	return diags
}

// validate is Route.Validate with the names that the guard's fields have in Terraform.
func validate(r *api.Route) error {
	wrong := api.FieldErrors(api.FieldsOf(r.Validate()))
	if len(wrong) == 0 {
		return nil
	}
	for i := range wrong {
		wrong[i].Field = strings.TrimPrefix(wrong[i].Field, "guard.")
	}
	return wrong
}
