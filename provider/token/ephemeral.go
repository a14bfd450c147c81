package token

import (
	"context"
	"crypto/rand"
	"time"

	"github.com/hashicorp/terraform-plugin-framework/ephemeral"
	"github.com/hashicorp/terraform-plugin-framework/ephemeral/schema"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
	"github.com/tenement-fleet/tenement/provider/internal/lease"
	"github.com/tenement-fleet/tenement/provider/internal/units"
)

const (
	// defaultLife is how long an ephemeral token is valid without being renewed: what
	// Terraform could not revoke ends by itself.
	defaultLife = api.Duration(time.Hour)
	// shortest is the least that leaves time to renew.
	shortest = api.Duration(time.Minute)
)

// EphemeralModel is the ephemeral resource ten_token.
type EphemeralModel struct {
	Role        types.String `tfsdk:"role"`
	Tenant      types.String `tfsdk:"tenant"`
	Description types.String `tfsdk:"description"`
	ExpiresIn   units.Value  `tfsdk:"expires_in"`
	ID          types.String `tfsdk:"id"`
	Secret      types.String `tfsdk:"secret"`
}

// NewEphemeral returns the ephemeral resource ten_token: a token for one run of Terraform.
func NewEphemeral() ephemeral.EphemeralResource { return &Ephemeral{} }

// Ephemeral is the ephemeral resource ten_token.
type Ephemeral struct {
	lease.Resource[EphemeralModel, leased]
}

type leased struct{}

var _ = leased.Kind // the linter overlooks the type arguments of an embedded field

func (leased) Kind() *lease.Kind[EphemeralModel] {
	return &lease.Kind[EphemeralModel]{
		Type: "token", Title: "token", Schema: ephemeralSchema(),
		Validate: validateEphemeral,
		Open:     open,
		Renew: func(ctx context.Context, c *client.Client, l lease.Lease) error {
			_, err := c.PutToken(ctx, l.ID, l.Put, nil)
			return err
		},
		Revoke: func(ctx context.Context, c *client.Client, id string) error { return c.DeleteToken(ctx, id) },
	}
}

// put returns what the cluster is asked for.
func (m *EphemeralModel) put() api.TokenPut {
	t := api.Token{Role: api.Role(m.Role.ValueString()), Tenant: m.Tenant.ValueString()}
	t.SetDefaults()
	return api.TokenPut{Role: t.Role, Tenant: t.Tenant, Description: m.Description.ValueString(), ExpiresIn: m.ExpiresIn.Duration(defaultLife)}
}

func validateEphemeral(m *EphemeralModel) api.FieldErrors {
	if m.Role.IsUnknown() || m.Tenant.IsUnknown() {
		return nil
	}
	p := m.put()
	wrong := api.FieldsOf(validate(&api.Token{Role: p.Role, Tenant: p.Tenant, Description: p.Description}))
	if p.ExpiresIn < shortest {
		wrong = append(wrong, api.FieldError{Field: "expires_in", Got: p.ExpiresIn.String(), Want: shortest.String() + " or more"})
	}
	return wrong
}

// open makes the secret here, so that making the token may be repeated until the cluster has
// answered.
func open(ctx context.Context, c *client.Client, m *EphemeralModel) (lease.Lease, error) {
	secret, id, hash, err := api.NewSecret(rand.Reader)
	if err != nil {
		return lease.Lease{}, err
	}
	l := lease.Lease{ID: id, Put: m.put()}
	l.Put.SHA256 = hash[:]
	m.ID, m.Secret = types.StringValue(id), types.StringValue(secret)
	_, err = c.PutToken(ctx, id, l.Put, nil)
	return l, err
}

func ephemeralSchema() schema.Schema {
	return schema.Schema{
		MarkdownDescription: "A token for one run of Terraform: made when it is opened, renewed while it is needed, revoked when it is closed.",
		Attributes: map[string]schema.Attribute{
			"role":        schema.StringAttribute{Optional: true, MarkdownDescription: "`admin` or `tenant`. Default: `tenant` with a `tenant`, else `admin`."},
			"tenant":      schema.StringAttribute{Optional: true, MarkdownDescription: "The instance id, in any service, that a token of role `tenant` may read."},
			"description": schema.StringAttribute{Optional: true, MarkdownDescription: "What it is for, at most 200 bytes."},
			"expires_in": schema.StringAttribute{
				Optional: true, CustomType: units.DurationType,
				MarkdownDescription: "When it ends should Terraform be killed before it can revoke it; `1m` at least. Default `1h`.",
			},
			"id":     schema.StringAttribute{Computed: true, MarkdownDescription: "The token's id."},
			"secret": schema.StringAttribute{Computed: true, Sensitive: true, MarkdownDescription: "The secret, as the API takes it."},
		},
	}
}
