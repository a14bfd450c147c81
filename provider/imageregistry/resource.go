// Package imageregistry is the resource ten_image_registry.
package imageregistry

import (
	"context"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework-timeouts/resource/timeouts"
	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/booldefault"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/planmodifier"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/stringplanmodifier"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
	"github.com/tenement-fleet/tenement/internal/typed"
	"github.com/tenement-fleet/tenement/provider/internal/managed"
)

// Model is a ten_image_registry.
type Model struct {
	Host              types.String   `tfsdk:"host"`
	Username          types.String   `tfsdk:"username"`
	PasswordWO        types.String   `tfsdk:"password_wo"`
	PasswordWOVersion types.Int64    `tfsdk:"password_wo_version"`
	PasswordRevision  types.Int64    `tfsdk:"password_revision"`
	Mirrors           types.List     `tfsdk:"mirrors"`
	PlainHTTP         types.Bool     `tfsdk:"plain_http"`
	CA                types.String   `tfsdk:"ca"`
	Timeouts          timeouts.Value `tfsdk:"timeouts"`
}

// Options implements managed.Model.
func (m *Model) Options() managed.Options { return managed.Options{Timeouts: m.Timeouts} }

// Expand implements managed.Model. The password is not in it.
func (m *Model) Expand(context.Context) (*api.ImageRegistry, diag.Diagnostics) {
	return &api.ImageRegistry{
		Host: m.Host.ValueString(), Username: m.Username.ValueString(), Mirrors: managed.Texts(m.Mirrors),
		PlainHTTP: m.PlainHTTP.ValueBool(), CA: m.CA.ValueString(), Source: api.SourceAPI,
	}, nil
}

// Flatten implements managed.Model.
func (m *Model) Flatten(_ context.Context, r *api.ImageRegistry) diag.Diagnostics {
	m.Host, m.Username, m.Mirrors = types.StringValue(r.Host), managed.Text(m.Username, r.Username), managed.TextList(m.Mirrors, r.Mirrors)
	m.PlainHTTP, m.CA = types.BoolValue(r.PlainHTTP), managed.Text(m.CA, r.CA)
	if m.PasswordRevision.IsUnknown() { // only a write tells whose the password is
		m.PasswordRevision = revisionOfPassword(r)
	}
	return nil
}

// New returns the resource.
func New() resource.Resource {
	return managed.New(&managed.Kind[Model, api.ImageRegistry, *Model]{
		Type: "image_registry", Title: "registry", Schema: resourceSchema(),
		Identity: []managed.IdentityAttribute{{Name: "host", About: "The registry's host."}},
		ParseKey: func(id string) (managed.Key, error) { return managed.Key{id}, validate(&api.ImageRegistry{Host: id}) },
		KeyOf:    func(r *api.ImageRegistry) managed.Key { return managed.Key{r.Host} },
		Get: func(ctx context.Context, c *client.Client, k managed.Key) (*api.ImageRegistry, error) {
			return c.ImageRegistry(ctx, k[0])
		},
		Put: put,
		Delete: func(ctx context.Context, c *client.Client, r *api.ImageRegistry, ifMatch *uint64) error {
			return c.DeleteImageRegistry(ctx, r.Host, ifMatch)
		},
		Revision: func(r *api.ImageRegistry) uint64 { return r.Revision },
		Same:     (*api.ImageRegistry).Equal, Validate: validate,
		Claim: claim, Secrets: secrets, Plan: plan, Track: track,
	})
}

// validate also wants the spelling that the cluster answers with.
func validate(r *api.ImageRegistry) error {
	if err := r.Validate(); err != nil || r.Host == api.ImageHost(r.Host) {
		return err
	}
	return api.FieldErrors{{Field: "host", Got: r.Host, Want: "the spelling " + api.ImageHost(r.Host)}}
}

// put refuses to create a registry that exists, although the API accepts an equal one. A renamed
// resource would otherwise take over the registry that the same apply deletes.
func put(ctx context.Context, c *client.Client, r *api.ImageRegistry, ifMatch *uint64) (*api.ImageRegistry, error) {
	if ifMatch != nil && *ifMatch == 0 {
		if _, err := c.ImageRegistry(client.Consistent(ctx), r.Host); err == nil {
			return nil, api.Errorf(api.CodeStaleRevision, "the cluster has settings for registry %s", r.Host)
		} else if !managed.IsCode(err, api.CodeNotFound) {
			return nil, err
		}
	}
	return c.PutImageRegistry(ctx, r, ifMatch)
}

func claim(r *api.ImageRegistry) error {
	if r.Source != api.SourceAPI {
		return api.Errorf(api.CodeConflict, "a tenement.toml declares registry %s: remove its [registry.%[1]q], and run 'ten reload'", r.Host)
	}
	return nil
}

func secrets(ctx context.Context, s managed.Secrets[api.ImageRegistry]) diag.Diagnostics {
	var m Model
	diags := s.Config.Get(ctx, &m)
	s.To.Password = strings.TrimRight(typed.Decode(m.PasswordWO.ValueString()), "\r\n")
	return diags
}

func revisionOfPassword(r *api.ImageRegistry) types.Int64 {
	return types.Int64Value(int64(r.PasswordRevision))
}

// track notices a password that somebody else has changed.
func track(ctx context.Context, c *client.Client, before, m *Model, r *api.ImageRegistry, _ managed.Private) (diags diag.Diagnostics) {
	if before != nil {
		return nil
	}
	if !m.PasswordRevision.IsNull() && !m.PasswordRevision.Equal(revisionOfPassword(r)) {
		// The server that has answered may lag.
		if newest, err := c.ImageRegistry(client.Consistent(ctx), r.Host); err != nil || !m.PasswordRevision.Equal(revisionOfPassword(newest)) {
			m.PasswordRevision = types.Int64Null()
			diags.AddWarning("Registry "+r.Host+" has another password", "Somebody has changed it outside Terraform.")
		}
	}
	if err := claim(r); err != nil {
		diags.AddWarning("A file has taken over registry "+r.Host, "Terraform can't change it while "+err.Error()+".")
	}
	return diags
}

// plan has the password sent if the cluster may have another. An imported login may go on without one.
func plan(ctx context.Context, p managed.Planning[Model]) {
	var m Model
	diags := &p.Response.Diagnostics
	diags.Append(p.Request.Config.Get(ctx, &m)...)
	if p.State != nil && p.State.PasswordRevision.IsNull() && !m.PasswordWO.IsNull() {
		diags.Append(p.Response.Plan.SetAttribute(ctx, path.Root("password_revision"), types.Int64Unknown())...)
	}
	switch kept := p.State != nil && p.State.Host.Equal(m.Host) && p.State.Username.Equal(m.Username); {
	case m.Username.IsUnknown() || m.PasswordWO.IsUnknown():
	case m.Username.ValueString() == "" && m.PasswordWO.ValueString() != "":
		diags.AddAttributeError(path.Root("username"), "Missing username", "password_wo needs the user whose password it is.")
	case m.Username.ValueString() != "" && m.PasswordWO.ValueString() == "" && !kept:
		diags.AddAttributeError(path.Root("password_wo"), "Missing password_wo", "A new login needs password_wo. The cluster never tells the password that it has.")
	}
}

func resourceSchema() schema.Schema {
	return schema.Schema{
		MarkdownDescription: "How the servers reach a registry of container images: login, mirrors and trust. " +
			"A service with a private image needs `depends_on` for it. Needs Terraform 1.11.",
		Attributes: map[string]schema.Attribute{
			"host": schema.StringAttribute{
				Required: true, PlanModifiers: []planmodifier.String{stringplanmodifier.RequiresReplace()},
				MarkdownDescription: "The part of an image's name before the first slash, such as `ghcr.io`. Docker Hub is `docker.io`.",
			},
			"username": schema.StringAttribute{Optional: true, MarkdownDescription: "The user as whom the servers pull."},
			"password_wo": schema.StringAttribute{
				Optional: true, Sensitive: true, WriteOnly: true, MarkdownDescription: "That user's password or token. Line ends at its end don't count.",
			},
			"password_wo_version": schema.Int64Attribute{
				Optional: true, MarkdownDescription: "Change it to send `password_wo` again. Any other change sends it too.",
			},
			"password_revision": schema.Int64Attribute{
				Computed: true,
				MarkdownDescription: "The cluster's revision of the password, as of the last apply. It is null after an import, and once " +
					"somebody else has changed the password. The next apply then sends `password_wo` again.",
			},
			"mirrors": schema.ListAttribute{
				Optional: true, ElementType: types.StringType,
				MarkdownDescription: "Asked first, in this order: `HOST` or `HOST/PREFIX`. Each has the settings of its own host.",
			},
			"plain_http": schema.BoolAttribute{
				Optional: true, Computed: true, Default: booldefault.StaticBool(false),
				MarkdownDescription: "Whether HTTP without TLS is allowed. A registry on loopback needs no such permission. Default `false`.",
			},
			"ca":       schema.StringAttribute{Optional: true, MarkdownDescription: "Further roots, in PEM, by which to trust the connection."},
			"timeouts": managed.TimeoutsAttribute(),
		},
	}
}
