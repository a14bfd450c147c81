// Package bundle is the resource ten_bundle.
package bundle

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/terraform-plugin-framework-timeouts/resource/timeouts"
	"github.com/hashicorp/terraform-plugin-framework-validators/listvalidator"
	"github.com/hashicorp/terraform-plugin-framework-validators/stringvalidator"
	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/schema/validator"
	"github.com/hashicorp/terraform-plugin-framework/tfsdk"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
	"github.com/tenement-fleet/tenement/provider/internal/managed"
	"github.com/tenement-fleet/tenement/provider/internal/remote"
	"github.com/tenement-fleet/tenement/runtime/bundle"
)

// Model is a ten_bundle.
type Model struct {
	SourceDir    types.String   `tfsdk:"source_dir"`
	Ignore       types.List     `tfsdk:"ignore"`
	AllowSecrets types.List     `tfsdk:"allow_secrets"`
	Digest       types.String   `tfsdk:"digest"`
	Size         types.Int64    `tfsdk:"size"`
	Files        types.Int64    `tfsdk:"files"`
	Timeouts     timeouts.Value `tfsdk:"timeouts"`
}

// terraformFiles stay out of every bundle. They hold secrets or change with each run, and the
// configuration often lies beside the program.
var terraformFiles = []string{".terraform", ".terraform.*", "*.tfstate", "*.tfstate.*", "*.tfvars", "*.tfvars.json", "*.tfplan", "tfplan", "/*.tf"}

// The defaults of timeouts.
const (
	pushTimeout = 10 * time.Minute
	readTimeout = 2 * time.Minute
)

// Resource is the resource. A bundle has neither a name nor a revision, so it is no managed.Kind.
type Resource struct{ remote *remote.Remote }

// New returns the resource.
func New() resource.Resource { return &Resource{} }

// Metadata implements resource.Resource.
func (*Resource) Metadata(_ context.Context, req resource.MetadataRequest, resp *resource.MetadataResponse) {
	resp.TypeName = req.ProviderTypeName + "_bundle"
}

// Configure implements resource.ResourceWithConfigure.
func (r *Resource) Configure(_ context.Context, req resource.ConfigureRequest, resp *resource.ConfigureResponse) {
	r.remote = remote.From(req.ProviderData, &resp.Diagnostics)
}

// Schema implements resource.Resource.
func (*Resource) Schema(_ context.Context, _ resource.SchemaRequest, resp *resource.SchemaResponse) {
	texts := func(about string) schema.Attribute {
		return schema.ListAttribute{Optional: true, ElementType: types.StringType, Validators: []validator.List{listvalidator.NoNullValues()}, MarkdownDescription: about}
	}
	resp.Schema = schema.Schema{
		MarkdownDescription: "The files of a program, pushed to the cluster from a directory of the machine that runs Terraform. Only what the cluster lacks is sent. " +
			"Destroying it removes nothing: the cluster removes a bundle an hour after its last push, unless a service or its history uses it. " +
			"It needs no import, because pushing the same files again is harmless.",
		Attributes: map[string]schema.Attribute{
			"source_dir": schema.StringAttribute{
				Required: true, Validators: []validator.String{stringvalidator.LengthAtLeast(1)},
				MarkdownDescription: "The directory. Every plan reads it, and it must not change before the apply. The bundle has everything but `.git`, " +
					"what `.tenignore` and `ignore` name, and Terraform's own files: `" + strings.Join(terraformFiles, "`, `") + "`.",
			},
			"ignore":        texts("More lines for `.tenignore`, such as `*.log` or `/tests`."),
			"allow_secrets": texts("The paths, relative to `source_dir`, of files that are sent although they look like secrets. Any other such file fails the plan."),
			"digest": schema.StringAttribute{
				Computed: true, MarkdownDescription: "The value for `bundle` of a `ten_service`. It is known while planning, and depends only on paths, contents, executable bits and the targets of links.",
			},
			"size":     schema.Int64Attribute{Computed: true, MarkdownDescription: "The bytes in all files."},
			"files":    schema.Int64Attribute{Computed: true, MarkdownDescription: "The number of files and links."},
			"timeouts": managed.TimeoutsAttribute(), //nolint:contextcheck // a constant schema
		},
	}
}

// scan reads the directory and describes it in the model. It returns nil after an error.
func (m *Model) scan(ctx context.Context, diags *diag.Diagnostics) *bundle.Tree {
	dir, at := m.SourceDir.ValueString(), path.Root("source_dir")
	tree, err := bundle.Scan(ctx, dir, bundle.Options{CacheDir: bundle.DefaultCacheDir(), Ignore: slices.Concat(terraformFiles, managed.Texts(m.Ignore))})
	if err != nil {
		diags.AddAttributeError(at, "Cannot read "+dir, remote.Sentence(err.Error()))
		return nil
	}
	var secrets []string
	for _, s := range tree.Secrets {
		if !slices.Contains(managed.Texts(m.AllowSecrets), s.Path) {
			secrets = append(secrets, s.Path+": "+s.Why)
		}
	}
	if len(secrets) > 0 {
		diags.AddAttributeError(at, "Files look like secrets", "Every instance could read these files of "+dir+":\n\n  "+strings.Join(secrets, "\n  ")+
			"\n\nLeave them out by ignore or .tenignore, and give secrets by env_wo. To send a file anyway, add its path to allow_secrets.")
		return nil
	}
	m.Digest, m.Size, m.Files = types.StringValue(tree.Bundle.Digest), types.Int64Value(tree.Bundle.Size), types.Int64Value(int64(tree.Bundle.Files))
	return tree
}

// ModifyPlan implements resource.ResourceWithModifyPlan. It needs no cluster.
func (*Resource) ModifyPlan(ctx context.Context, req resource.ModifyPlanRequest, resp *resource.ModifyPlanResponse) {
	if req.Plan.Raw.IsNull() {
		return
	}
	var m Model
	if resp.Diagnostics.Append(req.Plan.Get(ctx, &m)...); resp.Diagnostics.HasError() {
		return
	}
	m.Digest, m.Size, m.Files = types.StringUnknown(), types.Int64Unknown(), types.Int64Unknown()
	switch entries, err := os.ReadDir(m.SourceDir.ValueString()); {
	case !req.Config.Raw.IsFullyKnown():
	case errors.Is(err, fs.ErrNotExist), err == nil && len(entries) == 0: // an error would also keep terraform destroy from working
		resp.Diagnostics.AddAttributeWarning(path.Root("source_dir"), "Directory "+m.SourceDir.ValueString()+" is missing or empty",
			"The push fails unless the apply fills the directory first. A saved plan holds no files: "+
				"its apply needs the same directory, or Terraform reports an inconsistent final plan.")
	default:
		m.scan(ctx, &resp.Diagnostics)
	}
	resp.Diagnostics.Append(resp.Plan.Set(ctx, &m)...)
}

// Create implements resource.Resource.
func (r *Resource) Create(ctx context.Context, req resource.CreateRequest, resp *resource.CreateResponse) {
	r.push(ctx, req.Plan, timeouts.Value.Create, &resp.State, &resp.Diagnostics)
}

// Update implements resource.Resource.
func (r *Resource) Update(ctx context.Context, req resource.UpdateRequest, resp *resource.UpdateResponse) {
	r.push(ctx, req.Plan, timeouts.Value.Update, &resp.State, &resp.Diagnostics)
}

// timeout is one of the methods of [timeouts.Value].
type timeout func(timeouts.Value, context.Context, time.Duration) (time.Duration, diag.Diagnostics)

// push sends the directory, if it still has the planned digest.
func (r *Resource) push(ctx context.Context, plan tfsdk.Plan, limit timeout, state *tfsdk.State, diags *diag.Diagnostics) {
	var m Model
	diags.Append(plan.Get(ctx, &m)...)
	c := r.remote.Client(diags)
	patience, problems := limit(m.Timeouts, ctx, pushTimeout)
	if diags.Append(problems...); diags.HasError() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	ctx, done := r.remote.Begin(ctx, true)
	defer done()
	planned, dir := m.Digest, m.SourceDir.ValueString()
	tree := m.scan(ctx, diags)
	if tree == nil {
		return
	}
	if tree.Bundle.Files == 0 {
		diags.AddAttributeError(path.Root("source_dir"), dir+" has no files to send", "Nothing was deployed. Check source_dir, ignore and .tenignore.")
		return
	}
	err := bundle.ErrChanged
	if planned.IsUnknown() || planned.Equal(m.Digest) {
		_, err = bundle.Push(ctx, c, tree, nil)
	}
	switch {
	case errors.Is(err, bundle.ErrChanged):
		diags.AddAttributeError(path.Root("source_dir"), dir+" has changed since the plan", "Nothing was deployed. Plan and apply again.")
	case err != nil:
		r.remote.Report(ctx, diags, nil, "Cannot push "+dir, err)
	default:
		diags.Append(state.Set(ctx, &m)...)
	}
	if len(tree.Outside) > 0 {
		diags.AddAttributeWarning(path.Root("source_dir"), "Links lead out of "+dir,
			"The bundle has these links, but not their targets: "+strings.Join(tree.Outside, ", ")+".")
	}
}

// Read implements resource.Resource. A bundle that the cluster has removed or lost leaves the state,
// so the next apply pushes it again.
func (r *Resource) Read(ctx context.Context, req resource.ReadRequest, resp *resource.ReadResponse) {
	var m Model
	resp.Diagnostics.Append(req.State.Get(ctx, &m)...)
	patience, problems := m.Timeouts.Read(ctx, readTimeout)
	if resp.Diagnostics.Append(problems...); resp.Diagnostics.HasError() || !r.remote.Known() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	c, digest := r.remote.Client(&resp.Diagnostics), m.Digest.ValueString()
	b, err := c.Bundle(ctx, digest)
	if managed.IsCode(err, api.CodeNotFound) { // the server may be cut off: ask the leader
		b, err = c.Bundle(client.Consistent(ctx), digest)
	}
	if managed.IsCode(err, api.CodeNotFound) || err == nil && len(b.Servers) == 0 {
		resp.State.RemoveResource(ctx)
	} else if err != nil {
		r.remote.Report(ctx, &resp.Diagnostics, nil, "Cannot read bundle "+api.ShortDigest(digest), err)
	}
}

// Delete implements resource.Resource. The bundle stays: a rollback or another state may need it.
func (*Resource) Delete(context.Context, resource.DeleteRequest, *resource.DeleteResponse) {}
