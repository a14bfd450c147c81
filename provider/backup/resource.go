// Package backup is the resource ten_backup.
package backup

import (
	"context"
	"errors"
	"regexp"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework-timeouts/resource/timeouts"
	"github.com/hashicorp/terraform-plugin-framework-validators/stringvalidator"
	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/stringdefault"
	"github.com/hashicorp/terraform-plugin-framework/schema/validator"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
	"github.com/tenement-fleet/tenement/internal/cron"
	"github.com/tenement-fleet/tenement/internal/typed"
	"github.com/tenement-fleet/tenement/provider/internal/managed"
)

// onlyID names the one backup plan of a cluster.
const onlyID = "plan"

// Model is a ten_backup.
type Model struct {
	ID               types.String   `tfsdk:"id"`
	To               types.String   `tfsdk:"to"`
	Endpoint         types.String   `tfsdk:"endpoint"`
	Region           types.String   `tfsdk:"region"`
	HostKey          types.String   `tfsdk:"host_key"`
	Schedule         types.String   `tfsdk:"schedule"`
	Keep             types.String   `tfsdk:"keep"`
	KeyWO            types.String   `tfsdk:"key_wo"`
	AccessKeyWO      types.String   `tfsdk:"access_key_wo"`
	SecretKeyWO      types.String   `tfsdk:"secret_key_wo"`
	PasswordWO       types.String   `tfsdk:"password_wo"`
	PrivateKeyWO     types.String   `tfsdk:"private_key_wo"`
	SecretsWOVersion types.Int64    `tfsdk:"secrets_wo_version"`
	Timeouts         timeouts.Value `tfsdk:"timeouts"`
}

// Options implements managed.Model.
func (m *Model) Options() managed.Options { return managed.Options{Timeouts: m.Timeouts} }

// Expand implements managed.Model. The secrets are not in it.
func (m *Model) Expand(context.Context) (*api.BackupPlan, diag.Diagnostics) {
	p := &api.BackupPlan{
		To: m.To.ValueString(), Endpoint: m.Endpoint.ValueString(), Region: m.Region.ValueString(),
		HostKey: m.HostKey.ValueString(), Schedule: m.Schedule.ValueString(), Keep: m.Keep.ValueString(),
	}
	p.SetDefaults()
	return p, nil
}

// Flatten implements managed.Model. It warns of a new repository, because only it sees the answer to a create.
func (m *Model) Flatten(_ context.Context, p *api.BackupPlan) (diags diag.Diagnostics) {
	if p.Status.Created {
		diags.AddWarning("A new repository was made", p.To+" had no repository. If you expected backups there, check the path and the mount.")
	}
	m.ID, m.To = types.StringValue(onlyID), types.StringValue(p.To)
	m.Endpoint, m.Region = managed.Text(m.Endpoint, p.Endpoint), managed.Text(m.Region, p.Region)
	m.HostKey = managed.Text(m.HostKey, p.HostKey)
	m.Schedule, m.Keep = types.StringValue(p.Schedule), types.StringValue(p.Keep)
	return diags
}

// New returns the resource.
func New() resource.Resource {
	return managed.New(&managed.Kind[Model, api.BackupPlan, *Model]{
		Type: "backup", Title: "backup", Schema: resourceSchema(),
		Identity: []managed.IdentityAttribute{{Name: "id", About: "Always `" + onlyID + "`."}},
		ParseKey: parseKey,
		KeyOf:    func(*api.BackupPlan) managed.Key { return managed.Key{onlyID} },
		Get: func(ctx context.Context, c *client.Client, _ managed.Key) (*api.BackupPlan, error) {
			return c.BackupPlan(ctx)
		},
		Put: put,
		Delete: func(ctx context.Context, c *client.Client, _ *api.BackupPlan, ifMatch *uint64) error {
			return c.DeleteBackupPlan(ctx, ifMatch)
		},
		Revision: func(p *api.BackupPlan) uint64 { return p.Revision },
		Same:     func(a, b *api.BackupPlan) bool { return settings(*a).Equal(settings(*b)) },
		Validate: validate, Claim: claim, Secrets: secrets, Plan: plan, Track: warnOfProblem,
	})
}

func parseKey(id string) (managed.Key, error) {
	if id != onlyID {
		return nil, &api.FieldError{Field: "id", Got: id, Want: `"` + onlyID + `": a cluster has one backup plan`}
	}
	return managed.Key{id}, nil
}

func settings(p api.BackupPlan) *api.BackupPlan {
	p.Secrets, p.Source, p.Revision, p.Status = api.BackupSecrets{}, "", 0, api.BackupStatus{}
	return &p
}

// put refuses to create a plan that exists, although the API accepts an equal one. A renamed resource
// would otherwise take over the plan that the same apply deletes.
func put(ctx context.Context, c *client.Client, p *api.BackupPlan, ifMatch *uint64) (*api.BackupPlan, error) {
	if ifMatch != nil && *ifMatch == 0 {
		if _, err := c.BackupPlan(client.Consistent(ctx)); err == nil {
			return nil, api.Errorf(api.CodeStaleRevision, "the cluster has a backup plan")
		} else if !managed.IsCode(err, api.CodeNotFound) {
			return nil, err
		}
	}
	return c.PutBackupPlan(ctx, p, ifMatch)
}

func claim(p *api.BackupPlan) error {
	if p.Source != api.SourceAPI {
		return api.Errorf(api.CodeConflict, "a tenement.toml declares the backup plan: remove its [backup], and run 'ten backup off'")
	}
	return nil
}

func validate(p *api.BackupPlan) error {
	wrong := api.FieldErrors(api.FieldsOf(p.Validate()))
	_, err := cron.Parse(p.Schedule, "")
	if e, ok := errors.AsType[*cron.Error](err); ok && p.Schedule != api.BackupManual {
		wrong = append(wrong, api.FieldError{Field: "schedule", Got: e.Got, Want: e.Want})
	}
	// The server refuses this too, but by then the password is in a saved plan.
	if regexp.MustCompile(`^\w+://[^/@]*:.*@`).MatchString(p.To) {
		wrong = append(wrong, api.FieldError{Field: "to", Got: "(hidden)", Want: "no password: use password_wo or secret_key_wo"})
	}
	if strings.Contains(p.Endpoint, "@") {
		wrong = append(wrong, api.FieldError{Field: "endpoint", Got: "(hidden)", Want: "no credentials: use access_key_wo and secret_key_wo"})
	}
	if strings.HasPrefix(p.To, "s3://") && p.Endpoint == "" {
		wrong = append(wrong, api.FieldError{Field: "endpoint", Want: "the URL of the storage, which S3 needs"})
	}
	if strings.HasPrefix(p.To, "sftp://") && p.HostKey == "" {
		wrong = append(wrong, api.FieldError{Field: "host_key", Want: "the SFTP server's public key as `ssh-keyscan HOST` prints it"})
	}
	if len(wrong) == 0 {
		return nil
	}
	return wrong
}

// secrets adds the configured secrets to every write, because the cluster drops credentials when the address changes.
func secrets(ctx context.Context, s managed.Secrets[api.BackupPlan]) diag.Diagnostics {
	var m Model
	diags := s.Config.Get(ctx, &m)
	s.To.Secrets = api.BackupSecrets{
		Key:        typed.Text(m.KeyWO.ValueString()),
		AccessKey:  typed.Text(m.AccessKeyWO.ValueString()),
		SecretKey:  typed.Text(m.SecretKeyWO.ValueString()),
		Password:   strings.TrimRight(typed.Decode(m.PasswordWO.ValueString()), "\r\n"), // its blanks may count
		PrivateKey: typed.Decode(m.PrivateKeyWO.ValueString()),
	}
	return diags
}

// warnOfProblem shows failing backups in a plan, because revoked credentials change no attribute. It
// is silent after an update, which may have mended the problem.
func warnOfProblem(_ context.Context, _ *client.Client, before, _ *Model, p *api.BackupPlan, _ managed.Private) (diags diag.Diagnostics) {
	if before == nil && p.Status.Problem != "" {
		diags.AddWarning("The last backup had a problem", "The cluster says: "+p.Status.Problem+".")
	}
	return diags
}

// plan refuses a new backup plan without a key, and a text that is no key. No error repeats the text.
func plan(ctx context.Context, p managed.Planning[Model]) {
	var m Model
	diags := &p.Response.Diagnostics
	diags.Append(p.Request.Config.Get(ctx, &m)...)
	if p.State == nil && m.KeyWO.IsNull() {
		diags.AddAttributeError(path.Root("key_wo"), "Missing key_wo", "Backups need a key. Make one with `ten backup key backup.key`, and keep it outside the cluster.")
	}
	wantKey := func(name string, value types.String, mark, example string) {
		if text := value.ValueString(); text != "" && !strings.Contains(typed.Decode(text), mark) {
			diags.AddAttributeError(path.Root(name), "Invalid "+name, "The value must be the key itself, which contains "+mark+". Read it from its file: `file(\""+example+"\")`.")
		}
	}
	wantKey("key_wo", m.KeyWO, "AGE-SECRET-KEY-1", "backup.key")
	wantKey("private_key_wo", m.PrivateKeyWO, "PRIVATE KEY", "id_ed25519")
}

func resourceSchema() schema.Schema {
	secret := func(about string) schema.Attribute {
		return schema.StringAttribute{Optional: true, Sensitive: true, WriteOnly: true, MarkdownDescription: about}
	}
	withDefault := func(value, about string) schema.Attribute {
		return schema.StringAttribute{
			Optional: true, Computed: true, Default: stringdefault.StaticString(value),
			Validators:          []validator.String{stringvalidator.LengthAtLeast(1)},
			MarkdownDescription: about + " Default `" + value + "`.",
		}
	}
	return schema.Schema{
		MarkdownDescription: "Where and when the cluster backs up its state and the instances' data. A cluster has one such plan. " +
			"An apply opens the repository, and creates it if there is none. A destroy stops new backups and deletes no old ones. Needs Terraform 1.11.",
		Attributes: map[string]schema.Attribute{
			"id": schema.StringAttribute{Computed: true, Default: stringdefault.StaticString(onlyID), MarkdownDescription: "Always `" + onlyID + "`."},
			"to": schema.StringAttribute{
				Required:            true,
				MarkdownDescription: "The repository: `s3://bucket/prefix`, `sftp://user@host/directory`, or a directory that all servers share.",
			},
			"endpoint": schema.StringAttribute{Optional: true, MarkdownDescription: "The URL of the storage. S3 needs it."},
			"region":   schema.StringAttribute{Optional: true, MarkdownDescription: "The bucket's region. By default the storage is asked."},
			"host_key": schema.StringAttribute{Optional: true, MarkdownDescription: "The server's public key or its `SHA256:` fingerprint. SFTP needs it."},
			"schedule": withDefault(api.DefaultBackupSchedule, "When backups are made: a schedule like a job's, in UTC, or `manual`."),
			"keep":     withDefault(api.DefaultBackupKeep, "How many hours, days, weeks, months (`m`) and years (`y`) keep their last backup. A bare number keeps that many of the newest."),
			"key_wo": secret("The key that encrypts the repository, as `ten backup key` or `age-keygen` writes it. A repository keeps its first key. " +
				"**Keep a copy outside the cluster**: nothing can be restored without it, and Terraform does not store it."),
			"access_key_wo":  secret("The access key for S3."),
			"secret_key_wo":  secret("The secret key for S3."),
			"password_wo":    secret("The password for SFTP. Line ends at its end don't count."),
			"private_key_wo": secret("The SSH key for SFTP, without a passphrase."),
			"secrets_wo_version": schema.Int64Attribute{
				Optional: true, MarkdownDescription: "Change it to send `key_wo` and the credentials again. Any other change sends them too.",
			},
			"timeouts": managed.TimeoutsAttribute(),
		},
	}
}
