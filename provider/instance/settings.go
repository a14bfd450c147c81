package instance

import (
	"cmp"
	"context"

	"github.com/hashicorp/terraform-plugin-framework/attr"
	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/provider/internal/managed"
	"github.com/tenement-fleet/tenement/provider/internal/secretenv"
	"github.com/tenement-fleet/tenement/provider/internal/units"
)

// Limits are an instance's own limits in Terraform's types.
type Limits struct {
	MemoryLimit  units.Value `tfsdk:"memory_limit"`
	CPUShares    types.Int64 `tfsdk:"cpu_shares"`
	CPULimit     types.Int64 `tfsdk:"cpu_limit"`
	PidsLimit    types.Int64 `tfsdk:"pids_limit"`
	IOLimit      units.Value `tfsdk:"io_limit"`
	StorageQuota units.Value `tfsdk:"storage_quota"`
}

// Settings are api.Settings in Terraform's types, without the values of secrets.
type Settings struct {
	Limits
	Env       types.Map  `tfsdk:"env"`
	SecretEnv types.List `tfsdk:"secret_env"`
}

func settingsAttributes() map[string]schema.Attribute {
	const over = " It replaces the service's value."
	size := func(about string) schema.Attribute { return units.Attribute(units.SizeType, about+over, "") }
	amount := func(about string) schema.Attribute {
		return schema.Int64Attribute{Optional: true, MarkdownDescription: about + over}
	}
	return map[string]schema.Attribute{
		"env": schema.MapAttribute{
			Optional: true, ElementType: types.StringType,
			MarkdownDescription: "Its own variables, over those of the service. They are kept in the state, so secrets belong in `env_wo`.",
		},
		"secret_env": schema.ListAttribute{
			Computed: true, ElementType: types.StringType, MarkdownDescription: "The names of its own secret variables. Their values are nowhere in Terraform.",
		},
		"memory_limit":  size("The memory that it may use, such as `512MiB`."),
		"cpu_shares":    amount("Its weight when instances compete for the CPU, 1 to 10000."),
		"cpu_limit":     amount("The most CPU that it gets, in percent of one."),
		"pids_limit":    amount("How many processes and threads it may have."),
		"io_limit":      size("How much it may read from the disk a second, and write."),
		"storage_quota": size("How large its data may become."),
	}
}

// SettingsTypes returns the types of the attributes of [Settings].
func SettingsTypes() map[string]attr.Type {
	out := map[string]attr.Type{}
	for name, a := range settingsAttributes() {
		out[name] = a.GetType()
	}
	return out
}

// SettingsOf describes all of an instance's settings, which may be nil.
func SettingsOf(s *api.Settings) Settings { return Settings{}.flattened(s) }

// flattened describes all of s, with the spelling of m.
func (m Settings) flattened(s *api.Settings) Settings {
	s = cmp.Or(s.Redacted(), &api.Settings{})
	return Settings{
		Env: secretenv.Flatten(m.Env, m.SecretEnv, s.Env), SecretEnv: managed.TextList(m.SecretEnv, s.SecretEnv),
		Limits: Limits{
			MemoryLimit: units.FromSize(m.MemoryLimit, s.MemoryLimit), CPUShares: managed.Int(m.CPUShares, s.CPUShares),
			CPULimit: managed.Int(m.CPULimit, s.CPULimit), PidsLimit: managed.Int(m.PidsLimit, s.PidsLimit),
			IOLimit: units.FromSize(m.IOLimit, s.IOLimit), StorageQuota: units.FromSize(m.StorageQuota, s.StorageQuota),
		},
	}
}

func (m Settings) expanded() *api.Settings {
	return &api.Settings{
		Env: managed.Map(m.Env), MemoryLimit: m.MemoryLimit.Size(), CPUShares: managed.IntOr(m.CPUShares, 0), CPULimit: managed.IntOr(m.CPULimit, 0),
		PidsLimit: managed.IntOr(m.PidsLimit, 0), IOLimit: m.IOLimit.Size(), StorageQuota: m.StorageQuota.Size(),
	}
}

// split returns the part of s whose attributes m names, and the rest. Both have the names of the
// secrets. Terraform leaves the rest alone: the command line or the API has set it.
func (m Settings) split(s *api.Settings) (named, rest *api.Settings) {
	rest = s.Without(nil)
	named = &api.Settings{SecretEnv: rest.SecretEnv}
	take(m.Env, &named.Env, &rest.Env)
	take(m.MemoryLimit, &named.MemoryLimit, &rest.MemoryLimit)
	take(m.CPUShares, &named.CPUShares, &rest.CPUShares)
	take(m.CPULimit, &named.CPULimit, &rest.CPULimit)
	take(m.PidsLimit, &named.PidsLimit, &rest.PidsLimit)
	take(m.IOLimit, &named.IOLimit, &rest.IOLimit)
	take(m.StorageQuota, &named.StorageQuota, &rest.StorageQuota)
	return named, rest
}

func take[T any](attribute attr.Value, to, from *T) {
	if !attribute.IsNull() {
		*to, *from = *from, *to
	}
}

// known reports whether all limits are known.
func (l Limits) known() bool {
	return !l.MemoryLimit.IsUnknown() && !l.CPUShares.IsUnknown() && !l.CPULimit.IsUnknown() &&
		!l.PidsLimit.IsUnknown() && !l.IOLimit.IsUnknown() && !l.StorageQuota.IsUnknown()
}

// completeSettings adds env_wo, and the settings that neither the plan nor the state names. It sends
// no settings if they stay, because older servers refuse the field.
func completeSettings(ctx context.Context, s managed.Secrets[api.Instance]) (diags diag.Diagnostics) {
	var current, rest *api.Settings
	if s.Current != nil && s.Current.Settings != nil {
		var was, is Model
		diags = append(s.State.Get(ctx, &was), s.Plan.Get(ctx, &is)...)
		current = s.Current.Settings
		_, rest = was.split(current)
		_, rest = is.split(rest)
	}
	next := rest.With(s.To.Settings)
	var more diag.Diagnostics
	next.Env, next.SecretEnv, more = secretenv.Add(ctx, s, next.Env, next.SecretEnv)
	if s.To.Settings = next; next.Equal(current) {
		s.To.Settings = nil
	}
	return append(diags, more...)
}
