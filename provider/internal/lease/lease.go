// Package lease is what the provider's ephemeral resources have in common: something that the
// cluster makes when Terraform opens it, and revokes when Terraform closes it.
package lease

import (
	"context"
	"encoding/json"
	"time"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/ephemeral"
	"github.com/hashicorp/terraform-plugin-framework/ephemeral/schema"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
	"github.com/tenement-fleet/tenement/provider/internal/managed"
	"github.com/tenement-fleet/tenement/provider/internal/remote"
)

// Kind is what is particular to an ephemeral resource whose model is M.
type Kind[M any] struct {
	Type   string // after the provider's name: "join_token"
	Title  string // in messages: "join token"
	Schema schema.Schema
	// Validate returns what is wrong with a configuration.
	Validate func(m *M) api.FieldErrors
	// Open makes what the model describes, and completes the model.
	Open func(ctx context.Context, c *client.Client, m *M) (Lease, error)
	// Renew puts off the end of a lease. Nil if leases can't be renewed.
	Renew func(ctx context.Context, c *client.Client, l Lease) error
	// Revoke ends what Open has made.
	Revoke func(ctx context.Context, c *client.Client, id string) error
}

// Lease is what Terraform keeps of something that is open. No secret is in it.
type Lease struct {
	ID  string       // "" if it is not to be revoked
	Put api.TokenPut // for Renew
}

// renewAt leaves a third of its life to renew a lease.
func (l *Lease) renewAt() time.Time { return time.Now().Add(l.Put.ExpiresIn.Std() * 2 / 3) }

const (
	leaseKey = "lease" // in the private data
	timeout  = 2 * time.Minute
)

// Resource is an ephemeral resource of the kind that K returns. Its zero value is ready for use.
type Resource[M any, K interface{ Kind() *Kind[M] }] struct{ remote *remote.Remote }

func (*Resource[M, K]) kind() *Kind[M] { return (*new(K)).Kind() }

// Metadata implements ephemeral.EphemeralResource.
func (r *Resource[M, K]) Metadata(_ context.Context, req ephemeral.MetadataRequest, resp *ephemeral.MetadataResponse) {
	resp.TypeName = req.ProviderTypeName + "_" + r.kind().Type
}

// Schema implements ephemeral.EphemeralResource.
func (r *Resource[M, K]) Schema(_ context.Context, _ ephemeral.SchemaRequest, resp *ephemeral.SchemaResponse) {
	resp.Schema = r.kind().Schema
}

// Configure implements ephemeral.EphemeralResourceWithConfigure.
func (r *Resource[M, K]) Configure(_ context.Context, req ephemeral.ConfigureRequest, resp *ephemeral.ConfigureResponse) {
	r.remote = remote.From(req.ProviderData, &resp.Diagnostics)
}

// ValidateConfig implements ephemeral.EphemeralResourceWithValidateConfig.
func (r *Resource[M, K]) ValidateConfig(ctx context.Context, req ephemeral.ValidateConfigRequest, resp *ephemeral.ValidateConfigResponse) {
	var m M
	resp.Diagnostics.Append(req.Config.Get(ctx, &m)...)
	if resp.Diagnostics.HasError() {
		return
	}
	if wrong := r.kind().Validate(&m); len(wrong) > 0 {
		remote.Report(ctx, &resp.Diagnostics, r.kind().Schema, "Invalid "+r.kind().Title, wrong)
	}
}

// Open implements ephemeral.EphemeralResource.
func (r *Resource[M, K]) Open(ctx context.Context, req ephemeral.OpenRequest, resp *ephemeral.OpenResponse) {
	var m M
	resp.Diagnostics.Append(req.Config.Get(ctx, &m)...)
	c := r.remote.Client(&resp.Diagnostics)
	if resp.Diagnostics.HasError() {
		return
	}
	bounded, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	l, err := r.kind().Open(bounded, c, &m)
	if err != nil {
		remote.Report(ctx, &resp.Diagnostics, r.kind().Schema, "Cannot create "+r.kind().Title, err)
		return
	}
	resp.Diagnostics.Append(resp.Result.Set(ctx, &m)...)
	private, err := json.Marshal(l)
	if err != nil {
		resp.Diagnostics.AddError("Cannot note the "+r.kind().Title, err.Error())
		return
	}
	resp.Diagnostics.Append(resp.Private.SetKey(ctx, leaseKey, private)...)
	if r.kind().Renew != nil {
		resp.RenewAt = l.renewAt()
	}
}

// held returns the lease that Open has noted, and a client unless there is an error.
func (r *Resource[M, K]) held(ctx context.Context, private managed.Private, diags *diag.Diagnostics) (l Lease, c *client.Client) {
	text, problems := private.GetKey(ctx, leaseKey)
	diags.Append(problems...)
	if err := json.Unmarshal(text, &l); err != nil {
		diags.AddError("Cannot read what is known of the "+r.kind().Title, err.Error())
	}
	if diags.HasError() {
		return l, nil
	}
	return l, r.remote.Client(diags)
}

// Renew implements ephemeral.EphemeralResourceWithRenew.
func (r *Resource[M, K]) Renew(ctx context.Context, req ephemeral.RenewRequest, resp *ephemeral.RenewResponse) {
	l, c := r.held(ctx, req.Private, &resp.Diagnostics)
	if c == nil {
		return
	}
	bounded, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	remote.Report(ctx, &resp.Diagnostics, nil, "Cannot renew "+r.kind().Title+" "+l.ID, r.kind().Renew(bounded, c, l))
	resp.RenewAt = l.renewAt()
}

// Close implements ephemeral.EphemeralResourceWithClose.
func (r *Resource[M, K]) Close(ctx context.Context, req ephemeral.CloseRequest, resp *ephemeral.CloseResponse) {
	l, c := r.held(ctx, req.Private, &resp.Diagnostics)
	if c == nil || l.ID == "" {
		return
	}
	bounded, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err := r.kind().Revoke(bounded, c, l.ID); !managed.IsCode(err, api.CodeNotFound) {
		remote.Report(ctx, &resp.Diagnostics, nil, "Cannot revoke "+r.kind().Title+" "+l.ID, err)
	}
}
