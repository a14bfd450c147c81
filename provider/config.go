package provider

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/provider"
	"github.com/hashicorp/terraform-plugin-framework/provider/schema"
	"github.com/hashicorp/terraform-plugin-framework/types"
	"github.com/hashicorp/terraform-plugin-log/tflog"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
	"github.com/tenement-fleet/tenement/internal/typed"
	"github.com/tenement-fleet/tenement/provider/internal/remote"
)

// The environment variables that replace attributes that the configuration leaves out.
const (
	EnvEndpoints = "TEN_ENDPOINTS" // separated by commas or blanks
	EnvToken     = "TEN_TOKEN"     //nolint:gosec // a name
	EnvCA        = "TEN_CA"
)

// DefaultEndpoint is used when no endpoint is configured.
const DefaultEndpoint = "http://127.0.0.1:8080"

type config struct {
	Endpoints types.List   `tfsdk:"endpoints"`
	ClusterID types.String `tfsdk:"cluster_id"`
	Token     types.String `tfsdk:"token"`
	CA        types.String `tfsdk:"ca"`
}

// Schema implements provider.Provider.
func (p *Provider) Schema(_ context.Context, _ provider.SchemaRequest, resp *provider.SchemaResponse) {
	resp.Schema = schema.Schema{
		MarkdownDescription: "Services, instances, fleets and routes of a tenement cluster.",
		Attributes: map[string]schema.Attribute{
			"endpoints": schema.ListAttribute{
				Optional: true, ElementType: types.StringType,
				MarkdownDescription: "Servers of the cluster, the preferred first, such as `https://ten1.example.com:8443`; `unix:///path/ten.sock` works too. " +
					"When one fails the next is asked. Default: `" + EnvEndpoints + "` (separated by commas), else `" + DefaultEndpoint + "`.",
			},
			"cluster_id": schema.StringAttribute{
				Optional: true,
				MarkdownDescription: "The id of the cluster that this configuration is for; `ten cluster` and the data source `ten_cluster` tell it. " +
					"Where a server of another one answers, that is an error, and nothing is read or written there.",
			},
			"token": schema.StringAttribute{
				Optional: true, Sensitive: true,
				MarkdownDescription: "A token of role admin. Default: `" + EnvToken + "`. None is needed for a unix socket.",
			},
			"ca": schema.StringAttribute{
				Optional: true,
				MarkdownDescription: "The certificate authority of the servers, as PEM or the path of a PEM file, when it is none that the system knows; " +
					"`ten cluster ca` prints a cluster's own. Default: `" + EnvCA + "`.",
			},
		},
	}
}

// Configure implements provider.Provider. It connects to nothing.
func (p *Provider) Configure(ctx context.Context, req provider.ConfigureRequest, resp *provider.ConfigureResponse) {
	var c config
	resp.Diagnostics.Append(req.Config.Get(ctx, &c)...)
	if resp.Diagnostics.HasError() {
		return
	}
	r := remote.New(nil)
	if unknown(ctx, c) {
		tflog.Info(ctx, "the provider's configuration is not known yet")
	} else if cl := p.client(ctx, c, &resp.Diagnostics); cl != nil {
		r = remote.New(cl)
	}
	resp.DataSourceData, resp.ResourceData, resp.EphemeralResourceData = r, r, r
	resp.ActionData, resp.ListResourceData = r, r
}

// unknown reports whether any of the configuration is known only after apply.
func unknown(ctx context.Context, c config) bool {
	list, err := c.Endpoints.ToTerraformValue(ctx)
	return c.ClusterID.IsUnknown() || c.Token.IsUnknown() || c.CA.IsUnknown() || err == nil && !list.IsFullyKnown()
}

func (p *Provider) client(ctx context.Context, c config, diags *diag.Diagnostics) *client.Client {
	endpoints := p.endpoints(ctx, c, diags)
	if diags.HasError() {
		return nil
	}
	cfg := client.Config{
		Endpoints: endpoints, ClusterID: typed.Text(c.ClusterID.ValueString()),
		Token: first(c.Token.ValueString(), p.getenv(EnvToken)), UserAgent: "terraform-provider-ten/" + p.Version,
		Persistent: true, TryTimeout: tryTimeout, LeaderPatience: leaderPatience,
		Notify: func(err error, in time.Duration) {
			tflog.Warn(ctx, "a call will be repeated", map[string]any{"error": err.Error(), "in": in.String()})
		},
	}
	var err error
	if cfg.CA, err = readCA(first(c.CA.ValueString(), p.getenv(EnvCA))); err != nil {
		diags.AddAttributeError(path.Root("ca"), "Invalid ca", remote.Sentence(err.Error()))
		return nil
	}
	cl, err := client.New(cfg)
	if fe, ok := errors.AsType[*api.FieldError](err); ok {
		at := path.Root("endpoints").AtListIndex(max(0, slices.Index(endpoints, fe.Got)))
		diags.AddAttributeError(at, "Invalid endpoint", fmt.Sprintf("Got %q, want %s.", fe.Got, fe.Want))
		return nil
	}
	if err != nil {
		diags.AddAttributeError(path.Root("token"), "Invalid token", remote.Sentence(strings.TrimPrefix(err.Error(), "make client: ")))
		return nil
	}
	return cl
}

// endpoints returns the configured servers. An empty list is an error, not the default endpoint: it
// was meant to name another cluster.
func (p *Provider) endpoints(ctx context.Context, c config, diags *diag.Diagnostics) []string {
	if c.Endpoints.IsNull() {
		text, from := p.variable(EnvEndpoints)
		if text == "" {
			return []string{DefaultEndpoint}
		}
		out := strings.FieldsFunc(typed.Text(text), func(r rune) bool { return r == ',' || unicode.IsSpace(r) })
		if len(out) == 0 {
			diags.AddError("No endpoints", from+" is set, and names no server. Unset it to use "+DefaultEndpoint+".")
		}
		for i := range out {
			out[i] = typed.ServerURL(out[i]) // the command line reads the same variable
		}
		return out
	}
	var out []string
	diags.Append(c.Endpoints.ElementsAs(ctx, &out, false)...)
	if len(out) == 0 && !diags.HasError() {
		diags.AddAttributeError(path.Root("endpoints"), "No endpoints", "The list is empty. Name at least one server of the cluster, or leave "+
			"endpoints out (or null) to use "+EnvEndpoints+", else "+DefaultEndpoint+".")
	}
	for i := range out {
		out[i] = typed.Text(out[i])
	}
	return out
}

// tryTimeout bounds one answer of one server: after it the next server is asked.
const tryTimeout = 20 * time.Second

// leaderPatience bounds the tries while there is no leader. A server itself waits some seconds for
// one first. Elections and upgrades take less.
const leaderPatience = 15 * time.Second

// variable returns the value of a variable under any of its names, and that name.
func (p *Provider) variable(name string) (value, from string) {
	if p.Getenv == nil {
		return typed.Variable(os.Getenv, name)
	}
	return typed.Variable(p.Getenv, name)
}

func (p *Provider) getenv(name string) string {
	value, _ := p.variable(name)
	return value
}

// readCA returns the PEM in s, or in the file that s names.
func readCA(s string) ([]byte, error) {
	if s == "" {
		return nil, nil
	}
	pem := s
	if !strings.Contains(s, "-----BEGIN") {
		b, err := os.ReadFile(s)
		if err != nil {
			return nil, fmt.Errorf("neither PEM nor a file that can be read: %w", err)
		}
		pem = typed.Text(b)
	}
	if !x509.NewCertPool().AppendCertsFromPEM([]byte(pem)) {
		return nil, errors.New("it holds no certificate in PEM")
	}
	return []byte(pem), nil
}

// first returns the first text that is not empty, without what editors put around it.
func first(a, b string) string { return cmp.Or(typed.Text(a), typed.Text(b)) }
