// Package jointoken is the ephemeral resource ten_join_token.
package jointoken

import (
	"context"
	"time"

	"github.com/hashicorp/terraform-plugin-framework/ephemeral"
	"github.com/hashicorp/terraform-plugin-framework/ephemeral/schema"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
	"github.com/tenement-fleet/tenement/provider/internal/lease"
	"github.com/tenement-fleet/tenement/provider/internal/managed"
	"github.com/tenement-fleet/tenement/provider/internal/units"
)

const defaultLife = api.Duration(time.Hour)

// Model is the ephemeral resource ten_join_token.
type Model struct {
	Description types.String `tfsdk:"description"`
	ExpiresIn   units.Value  `tfsdk:"expires_in"`
	MaxUses     types.Int64  `tfsdk:"max_uses"`
	Keep        types.Bool   `tfsdk:"keep"`
	ID          types.String `tfsdk:"id"`
	Text        types.String `tfsdk:"text"`
}

// New returns the ephemeral resource.
func New() ephemeral.EphemeralResource { return &Ephemeral{} }

// Ephemeral is the ephemeral resource ten_join_token.
type Ephemeral struct{ lease.Resource[Model, leased] }

type leased struct{}

var _ = leased.Kind // the linter overlooks the type arguments of an embedded field

func (leased) Kind() *lease.Kind[Model] {
	return &lease.Kind[Model]{
		Type: "join_token", Title: "join token", Schema: resourceSchema(),
		Validate: validate,
		Open:     open,
		Revoke:   func(ctx context.Context, c *client.Client, id string) error { return c.DeleteJoinToken(ctx, id) },
	}
}

func validate(m *Model) (wrong api.FieldErrors) {
	if d := m.ExpiresIn.Duration(defaultLife); d <= 0 { // the API would take 0 for never
		wrong = append(wrong, api.FieldError{Field: "expires_in", Got: d.String(), Want: "a positive duration: it always ends"})
	}
	probe := api.JoinToken{ID: "000000000000", SHA256: make([]byte, 32), Description: m.Description.ValueString(), MaxUses: managed.IntOr(m.MaxUses, 0)}
	return append(wrong, api.FieldsOf(probe.Validate())...)
}

func open(ctx context.Context, c *client.Client, m *Model) (lease.Lease, error) {
	t, err := c.CreateJoinToken(ctx, api.JoinTokenRequest{
		Description: m.Description.ValueString(), ExpiresIn: m.ExpiresIn.Duration(defaultLife), MaxUses: managed.IntOr(m.MaxUses, 0),
	})
	if err != nil {
		return lease.Lease{}, err
	}
	m.ID, m.Text = types.StringValue(t.ID), types.StringValue(t.Text)
	if m.Keep.ValueBool() {
		return lease.Lease{}, nil
	}
	return lease.Lease{ID: t.ID}, nil
}

func resourceSchema() schema.Schema {
	return schema.Schema{
		MarkdownDescription: "A token with which servers join the cluster: `ten serve --token-file FILE` reads it. Every plan and every apply opens one of its own.",
		Attributes: map[string]schema.Attribute{
			"description": schema.StringAttribute{Optional: true, MarkdownDescription: "What it is for, at most 200 bytes."},
			"expires_in":  schema.StringAttribute{Optional: true, CustomType: units.DurationType, MarkdownDescription: "How long it is good for. Default `1h`."},
			"max_uses":    schema.Int64Attribute{Optional: true, MarkdownDescription: "How many servers may join by it; `0`, the default, is any number."},
			"keep": schema.BoolAttribute{
				Optional: true,
				MarkdownDescription: "Leave it valid until `expires_in` has passed, for servers that join after the apply. Default `false`: it is revoked when it is closed, " +
					"at the end of the run at the latest.",
			},
			"id":   schema.StringAttribute{Computed: true, MarkdownDescription: "The token's id, which tells nothing of its text."},
			"text": schema.StringAttribute{Computed: true, Sensitive: true, MarkdownDescription: "What the token file is to hold."},
		},
	}
}
