// Package alert is the resource ten_alert.
package alert

import (
	"context"
	"fmt"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework-timeouts/resource/timeouts"
	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/booldefault"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
	"github.com/tenement-fleet/tenement/internal/typed"
	"github.com/tenement-fleet/tenement/provider/internal/managed"
	"github.com/tenement-fleet/tenement/provider/internal/units"
)

// Model is a ten_alert.
type Model struct {
	Name             types.String   `tfsdk:"name"`
	Type             types.String   `tfsdk:"type"`
	From             types.String   `tfsdk:"from"`
	To               types.List     `tfsdk:"to"`
	Kinds            types.List     `tfsdk:"kinds"`
	Services         types.List     `tfsdk:"services"`
	After            units.Value    `tfsdk:"after"`
	Repeat           units.Value    `tfsdk:"repeat"`
	AllowPrivate     types.Bool     `tfsdk:"allow_private"`
	CA               types.String   `tfsdk:"ca"`
	URLWO            types.String   `tfsdk:"url_wo"`
	PasswordWO       types.String   `tfsdk:"password_wo"`
	SecretsWOVersion types.Int64    `tfsdk:"secrets_wo_version"`
	SecretsRevision  types.Int64    `tfsdk:"secrets_revision"`
	Timeouts         timeouts.Value `tfsdk:"timeouts"`
}

// Options implements managed.Model.
func (m *Model) Options() managed.Options { return managed.Options{Timeouts: m.Timeouts} }

// Expand implements managed.Model. The secrets are not in it.
func (m *Model) Expand(context.Context) (*api.Receiver, diag.Diagnostics) {
	return &api.Receiver{
		Name: m.Name.ValueString(), Type: api.ReceiverType(m.Type.ValueString()), From: m.From.ValueString(), To: managed.Texts(m.To),
		Kinds: managed.Words[api.AlertKind](m.Kinds), Services: managed.Texts(m.Services),
		After: new(m.After.Duration(api.DefaultAlertAfter)), Repeat: m.Repeat.Duration(api.DefaultAlertRepeat),
		AllowPrivate: m.AllowPrivate.ValueBool(), CA: m.CA.ValueString(), Source: api.SourceAPI,
	}, nil
}

// Flatten implements managed.Model.
func (m *Model) Flatten(_ context.Context, r *api.Receiver) diag.Diagnostics {
	r.SetDefaults()
	m.Name, m.Type = types.StringValue(r.Name), types.StringValue(string(r.Type))
	m.From, m.To = managed.Text(m.From, r.From), managed.TextList(m.To, r.To)
	m.Kinds, m.Services = managed.TextList(m.Kinds, r.Kinds), managed.TextList(m.Services, r.Services)
	m.After, m.Repeat = units.FromDuration(m.After, *r.After), units.FromDuration(m.Repeat, r.Repeat)
	m.AllowPrivate, m.CA = types.BoolValue(r.AllowPrivate), managed.Text(m.CA, r.CA)
	if m.SecretsRevision.IsUnknown() { // only a write tells whose the secrets are
		m.SecretsRevision = revisionOfSecrets(r)
	}
	return nil
}

// New returns the resource.
func New() resource.Resource {
	return managed.New(&managed.Kind[Model, api.Receiver, *Model]{
		Type: "alert", Title: "receiver", Schema: resourceSchema(),
		Identity: []managed.IdentityAttribute{{Name: "name", About: "The receiver's name."}},
		ParseKey: parseKey,
		KeyOf:    func(r *api.Receiver) managed.Key { return managed.Key{r.Name} },
		Get: func(ctx context.Context, c *client.Client, k managed.Key) (*api.Receiver, error) {
			return c.Receiver(ctx, k[0])
		},
		Put: put,
		Delete: func(ctx context.Context, c *client.Client, r *api.Receiver, ifMatch *uint64) error {
			return c.DeleteReceiver(ctx, r.Name, ifMatch)
		},
		Revision: func(r *api.Receiver) uint64 { return r.Revision },
		Same:     (*api.Receiver).Equal, Validate: (*api.Receiver).Validate,
		LooksAt: map[string][]string{"from": {"type"}, "to": {"type"}, "services": {"kinds"}},
		Claim:   claim, Secrets: secrets, Plan: plan, Track: track,
	})
}

func parseKey(id string) (managed.Key, error) {
	if !api.ValidName(id) {
		return nil, &api.FieldError{Field: "name", Got: id, Want: "the name of a receiver, as `ten alerts` lists them"}
	}
	return managed.Key{id}, nil
}

// put refuses to create a receiver that exists, although the API accepts an equal one. A renamed
// resource would otherwise take over the receiver that the same apply deletes.
func put(ctx context.Context, c *client.Client, r *api.Receiver, ifMatch *uint64) (*api.Receiver, error) {
	if ifMatch != nil && *ifMatch == 0 {
		if _, err := c.Receiver(client.Consistent(ctx), r.Name); err == nil {
			return nil, api.Errorf(api.CodeStaleRevision, "the cluster has a receiver %s", r.Name)
		} else if !managed.IsCode(err, api.CodeNotFound) {
			return nil, err
		}
	}
	return c.PutReceiver(ctx, r, ifMatch)
}

func claim(r *api.Receiver) error {
	if r.Source != api.SourceAPI {
		return api.Errorf(api.CodeConflict, "a tenement.toml declares receiver %s: remove its [alert.%[1]s], and run 'ten reload'", r.Name)
	}
	return nil
}

func (m *Model) secrets() api.ReceiverSecrets {
	return api.ReceiverSecrets{URL: typed.Text(m.URLWO.ValueString()), Password: strings.TrimRight(typed.Decode(m.PasswordWO.ValueString()), "\r\n")}
}

func secrets(ctx context.Context, s managed.Secrets[api.Receiver]) diag.Diagnostics {
	var m Model
	diags := s.Config.Get(ctx, &m)
	s.To.Secrets = m.secrets()
	return diags
}

func revisionOfSecrets(r *api.Receiver) types.Int64 {
	return types.Int64Value(int64(r.SecretsRevision)) //nolint:gosec // an index of the state
}

// track notices secrets that somebody else has changed. It warns of what changes no attribute, such as
// a revoked URL.
func track(ctx context.Context, c *client.Client, before, m *Model, r *api.Receiver, _ managed.Private) (diags diag.Diagnostics) {
	if before != nil {
		return nil
	}
	if !m.SecretsRevision.IsNull() && !m.SecretsRevision.Equal(revisionOfSecrets(r)) {
		// The server that has answered may lag.
		if newest, err := c.Receiver(client.Consistent(ctx), r.Name); err != nil || !m.SecretsRevision.Equal(revisionOfSecrets(newest)) {
			m.SecretsRevision = types.Int64Null()
			diags.AddWarning("Receiver "+r.Name+" has another URL or password", "Somebody has changed it outside Terraform. Its messages go to "+r.Host+".")
		}
	}
	if err := claim(r); err != nil {
		diags.AddWarning("A file has taken over receiver "+r.Name, "Terraform can't change it while "+err.Error()+".")
	}
	if r.Status.Problem != "" {
		diags.AddWarning("Receiver "+r.Name+" does not take its alerts", "The cluster says: "+r.Status.Problem+".")
	}
	for _, w := range r.Warnings {
		diags.AddWarning("A setting of receiver "+r.Name+" has no effect", "The cluster says: "+w+".")
	}
	return diags
}

// plan checks the secrets that are known, and has them sent if the cluster may have others. An imported
// receiver may go on without them.
func plan(ctx context.Context, p managed.Planning[Model]) {
	var m Model
	diags := &p.Response.Diagnostics
	diags.Append(p.Request.Config.Get(ctx, &m)...)
	if p.State != nil && p.State.SecretsRevision.IsNull() && !m.URLWO.IsNull() {
		diags.Append(p.Response.Plan.SetAttribute(ctx, path.Root("secrets_revision"), types.Int64Unknown())...)
	}
	kept := m.URLWO.IsNull() && p.State != nil && p.State.Type.Equal(m.Type) && p.State.Name.Equal(m.Name)
	if kept || m.Type.IsUnknown() || m.URLWO.IsUnknown() || m.PasswordWO.IsUnknown() {
		return
	}
	if m.URLWO.IsNull() {
		diags.AddAttributeError(path.Root("url_wo"), "Missing url_wo",
			"url_wo is required for a new receiver, and for one that gets another name or type. The cluster never tells the URL that it has.")
		return
	}
	r := api.Receiver{Type: api.ReceiverType(m.Type.ValueString()), Secrets: m.secrets()}
	for _, f := range api.FieldsOf(r.ValidateSecrets()) {
		name := strings.TrimPrefix(f.Field, "secrets.") + "_wo"
		diags.AddAttributeError(path.Root(name), "Invalid "+name, "Expected "+f.Want+".")
	}
}

func resourceSchema() schema.Schema {
	text := func(about string) schema.Attribute {
		return schema.StringAttribute{Optional: true, MarkdownDescription: about}
	}
	texts := func(about string) schema.Attribute {
		return schema.ListAttribute{Optional: true, ElementType: types.StringType, MarkdownDescription: about}
	}
	secret := func(about string) schema.Attribute {
		return schema.StringAttribute{Optional: true, Sensitive: true, WriteOnly: true, MarkdownDescription: about}
	}
	var kinds []string
	for _, kind := range api.AlertKinds() {
		kinds = append(kinds, fmt.Sprintf("`%s`", kind))
	}
	return schema.Schema{
		MarkdownDescription: "A receiver: where the cluster tells alerts, from when and for what. An apply sends nothing; `ten alerts test` does. Needs Terraform 1.11.",
		Attributes: map[string]schema.Attribute{
			"name": managed.NameAttribute("The receiver's name."),
			"type": schema.StringAttribute{
				Required:            true,
				MarkdownDescription: "`webhook` (the JSON that Alertmanager sends, version 4), `alertmanager`, `slack` or `mail`.",
			},
			"url_wo": secret("Where the messages go. A new receiver needs it. For mail it is `smtp://USER@HOST:587` with STARTTLS, " +
				"`smtps://USER@HOST:465` with TLS, or `smtp+insecure://HOST:25` with neither TLS nor login."),
			"password_wo": secret("The password of the URL's user. Line ends at its end don't count."),
			"secrets_wo_version": schema.Int64Attribute{
				Optional: true, MarkdownDescription: "Change it to send `url_wo` and `password_wo` again. Any other change sends them too.",
			},
			"secrets_revision": schema.Int64Attribute{
				Computed: true,
				MarkdownDescription: "The cluster's revision of the URL and password, as of the last apply. It is null after an import, and once " +
					"somebody else has changed them. The next apply then sends `url_wo` and `password_wo` again.",
			},
			"from":     text("The sender's address. Mail needs it."),
			"to":       texts("The addresses that get the mail."),
			"kinds":    texts("Only these kinds of alerts: " + strings.Join(kinds, ", ") + ". By default all."),
			"services": texts("Only alerts about these services, and none about servers. By default all."),
			"after":    units.Attribute(units.DurationType, "How long an alert must hold until it is told.", api.DefaultAlertAfter.String()),
			"repeat":   units.Attribute(units.DurationType, "When alerts that still hold are told again.", api.DefaultAlertRepeat.String()),
			"allow_private": schema.BoolAttribute{
				Optional: true, Computed: true, Default: booldefault.StaticBool(false),
				MarkdownDescription: "Whether the URL may lead to a private, loopback or link-local address. Default `false`.",
			},
			"ca":       text("Further roots, in PEM, by which to trust the connection."),
			"timeouts": managed.TimeoutsAttribute(),
		},
	}
}
