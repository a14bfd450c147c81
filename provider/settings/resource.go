// Package settings is the resource ten_settings.
package settings

import (
	"context"
	"reflect"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework-timeouts/resource/timeouts"
	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
	"github.com/tenement-fleet/tenement/internal/typed"
	"github.com/tenement-fleet/tenement/provider/internal/managed"
)

// onlyID names the one set of settings of a cluster.
const onlyID = "cluster"

// Model is a ten_settings.
type Model struct {
	ID               types.String   `tfsdk:"id"`
	Email            types.String   `tfsdk:"email"`
	Directory        types.String   `tfsdk:"directory"`
	CA               types.String   `tfsdk:"ca"`
	EABKeyID         types.String   `tfsdk:"eab_key_id"`
	DNSProvider      types.String   `tfsdk:"dns_provider"`
	Resolvers        types.List     `tfsdk:"resolvers"`
	SkipCheck        types.Bool     `tfsdk:"skip_check"`
	EABKeyWO         types.String   `tfsdk:"eab_key_wo"`
	DNSEnvWO         types.Map      `tfsdk:"dns_env_wo"`
	SecretsWOVersion types.Int64    `tfsdk:"secrets_wo_version"`
	Timeouts         timeouts.Value `tfsdk:"timeouts"`
}

// Options implements managed.Model.
func (m *Model) Options() managed.Options { return managed.Options{Timeouts: m.Timeouts} }

// Expand implements managed.Model. The secrets are not in it.
func (m *Model) Expand(context.Context) (*api.ACME, diag.Diagnostics) { return m.acme(), nil }

func (m *Model) acme() *api.ACME {
	a := &api.ACME{
		Email: m.Email.ValueString(), Directory: m.Directory.ValueString(), CA: m.CA.ValueString(), EABKeyID: m.EABKeyID.ValueString(),
		DNSProvider: m.DNSProvider.ValueString(), Resolvers: managed.Texts(m.Resolvers), SkipCheck: m.SkipCheck.ValueBool(),
	}
	a.SetDefaults()
	return a
}

// Flatten implements managed.Model.
func (m *Model) Flatten(_ context.Context, a *api.ACME) diag.Diagnostics {
	resolvers := a.Resolvers
	if slices.Equal(m.acme().Resolvers, resolvers) { // they may be written without their ports
		resolvers = managed.Texts(m.Resolvers)
	}
	m.ID, m.Email, m.Directory = types.StringValue(onlyID), types.StringValue(a.Email), types.StringValue(a.Directory)
	m.CA, m.EABKeyID = managed.Text(m.CA, a.CA), managed.Text(m.EABKeyID, a.EABKeyID)
	m.DNSProvider, m.Resolvers = managed.Text(m.DNSProvider, a.DNSProvider), managed.TextList(m.Resolvers, resolvers)
	m.SkipCheck, m.DNSEnvWO = types.BoolValue(a.SkipCheck), types.MapNull(types.StringType)
	return nil
}

func (m *Model) secrets() api.ACMESecrets {
	s := api.ACMESecrets{EABKey: typed.Text(m.EABKeyWO.ValueString()), DNS: managed.Map(m.DNSEnvWO)}
	for name, value := range s.DNS {
		s.DNS[name] = typed.Text(value) // file() keeps the end of the line
	}
	return s
}

// New returns the resource.
func New() resource.Resource {
	return managed.New(&managed.Kind[Model, api.ACME, *Model]{
		Type: "settings", Title: "settings", Schema: resourceSchema(),
		Identity: []managed.IdentityAttribute{{Name: "id", About: "Always `" + onlyID + "`."}},
		ParseKey: parseKey,
		KeyOf:    func(*api.ACME) managed.Key { return managed.Key{onlyID} },
		Get:      func(ctx context.Context, c *client.Client, _ managed.Key) (*api.ACME, error) { return c.ACME(ctx) },
		Put:      put,
		Delete: func(ctx context.Context, c *client.Client, _ *api.ACME, ifMatch *uint64) error {
			return c.DeleteACME(ctx, ifMatch)
		},
		Revision: func(a *api.ACME) uint64 { return a.Revision },
		Same:     func(a, b *api.ACME) bool { return reflect.DeepEqual(declared(*a), declared(*b)) },
		Validate: (*api.ACME).Validate, Secrets: secrets, Plan: plan, Track: warnOfProblem,
	})
}

func parseKey(id string) (managed.Key, error) {
	if id != onlyID {
		return nil, &api.FieldError{Field: "id", Got: id, Want: `"` + onlyID + `": a cluster has one set of settings`}
	}
	return managed.Key{id}, nil
}

func declared(a api.ACME) api.ACME {
	a.Secrets, a.Source, a.Revision = api.ACMESecrets{}, "", 0
	if len(a.Resolvers) == 0 {
		a.Resolvers = nil
	}
	return a
}

// put refuses to create settings that exist, although the API accepts equal ones. A renamed resource
// would otherwise take over the settings that the same apply deletes. It does replace a server's own.
func put(ctx context.Context, c *client.Client, a *api.ACME, ifMatch *uint64) (*api.ACME, error) {
	if ifMatch != nil && *ifMatch == 0 {
		switch have, err := c.ACME(client.Consistent(ctx)); {
		case err == nil && have.Source == api.SourceFile:
			ifMatch = &have.Revision
		case err == nil:
			return nil, api.Errorf(api.CodeStaleRevision, "the cluster has settings for certificates")
		case !managed.IsCode(err, api.CodeNotFound):
			return nil, err
		}
	}
	return c.PutACME(ctx, a, ifMatch)
}

// secrets adds the configured secrets to every write, because the cluster drops them with their provider.
func secrets(ctx context.Context, s managed.Secrets[api.ACME]) diag.Diagnostics {
	var m Model
	diags := s.Config.Get(ctx, &m)
	s.To.Secrets = m.secrets()
	return diags
}

// warnOfProblem shows an unusable authority in a plan, because it changes no attribute. It is silent
// after an update, which may have mended the problem.
func warnOfProblem(ctx context.Context, c *client.Client, before, _ *Model, _ *api.ACME, _ managed.Private) (diags diag.Diagnostics) {
	if before != nil || c == nil {
		return nil
	}
	if s, err := c.TLSStatus(ctx); err == nil && s.AuthorityProblem != "" { // without an answer there is no warning
		diags.AddWarning("No certificate can be ordered", "The cluster says: "+s.AuthorityProblem+".")
	}
	return diags
}

// plan checks that the secrets fit the settings. One that is left out passes while the cluster keeps it.
func plan(ctx context.Context, p managed.Planning[Model]) {
	var m Model
	diags := &p.Response.Diagnostics
	if diags.Append(p.Request.Config.Get(ctx, &m)...); diags.HasError() {
		return
	}
	a, have := m.acme(), &api.ACME{}
	if a.Secrets = m.secrets(); p.State != nil {
		have = p.State.acme()
	}
	env, _ := m.DNSEnvWO.ToTerraformValue(ctx) // it has just been read from one
	keyOpen := m.EABKeyID.IsUnknown() || m.EABKeyWO.IsUnknown() ||
		a.Secrets.EABKey == "" && a.EABKeyID == have.EABKeyID && (m.Directory.IsUnknown() || a.Directory == have.Directory)
	envOpen := m.DNSProvider.IsUnknown() || !env.IsFullyKnown() || len(a.Secrets.DNS) == 0 && a.DNSProvider == have.DNSProvider
	for _, f := range api.FieldsOf(a.ValidateSecrets()) {
		open := map[string]bool{"secrets.eab_key": keyOpen, "eab_key_id": keyOpen, "secrets.dns": envOpen, "dns_provider": envOpen}
		name, renamed := map[string]string{"secrets.eab_key": "eab_key_wo", "secrets.dns": "dns_env_wo"}[f.Field] //nolint:gosec // names, no secrets
		if !renamed {
			name = f.Field
		}
		if !open[f.Field] {
			diags.AddAttributeError(path.Root(name), "Invalid "+name, "Got \""+f.Got+"\", want "+f.Want+".")
		}
	}
}
