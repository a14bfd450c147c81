package settings

import (
	"maps"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework-validators/stringvalidator"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/booldefault"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/stringdefault"
	"github.com/hashicorp/terraform-plugin-framework/schema/validator"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/provider/internal/managed"
)

func resourceSchema() schema.Schema {
	providers := "`" + strings.Join(slices.Sorted(maps.Keys(api.DNSProviders())), "`, `") + "`"
	return schema.Schema{
		MarkdownDescription: "Where the cluster orders its certificates for HTTPS: the authority, the account and the DNS provider. A cluster has " +
			"one set of these settings, and each server needs `--tls` to serve the certificates. An apply accepts the authority's terms of " +
			"service, and waits for no certificate. A plan warns while the authority can't be used. A destroy ends orders and renewals; " +
			"the certificates serve until they end. Needs Terraform 1.11.",
		Attributes: map[string]schema.Attribute{
			"id":    schema.StringAttribute{Computed: true, Default: stringdefault.StaticString(onlyID), MarkdownDescription: "Always `" + onlyID + "`."},
			"email": schema.StringAttribute{Required: true, MarkdownDescription: "The contact address of the account."},
			"directory": schema.StringAttribute{
				Optional: true, Computed: true, Default: stringdefault.StaticString(api.LetsEncrypt),
				Validators: []validator.String{stringvalidator.LengthAtLeast(1)},
				MarkdownDescription: "The URL of the authority's ACME directory. That of Let's Encrypt's test system is `" + api.LetsEncryptStaging +
					"`. Default `" + api.LetsEncrypt + "`.",
			},
			"ca":         schema.StringAttribute{Optional: true, MarkdownDescription: "Further roots, in PEM, by which to trust the connection to `directory`."},
			"eab_key_id": schema.StringAttribute{Optional: true, MarkdownDescription: "The id of the external account binding that some authorities require."},
			"eab_key_wo": schema.StringAttribute{Optional: true, Sensitive: true, WriteOnly: true, MarkdownDescription: "The key of that binding, in base64url."},
			"dns_provider": schema.StringAttribute{
				Optional: true, MarkdownDescription: "Who hosts the DNS of the cluster's domain. With it, wildcards cover all instances. One of " + providers + ".",
			},
			"dns_env_wo": schema.MapAttribute{
				Optional: true, Sensitive: true, WriteOnly: true, ElementType: types.StringType,
				MarkdownDescription: "The variables of the DNS provider. `ten certs set --help` lists them.",
			},
			"resolvers": schema.ListAttribute{
				Optional: true, ElementType: types.StringType, MarkdownDescription: "Name servers to ask in the place of the system's, as `ADDRESS` or `ADDRESS:PORT`.",
			},
			"skip_check": schema.BoolAttribute{
				Optional: true, Computed: true, Default: booldefault.StaticBool(false),
				MarkdownDescription: "Whether to order for a host without checking that its addresses lead to the cluster. Default `false`.",
			},
			"secrets_wo_version": schema.Int64Attribute{Optional: true, MarkdownDescription: "Change it to send new secrets. Any other change sends them too."},
			"timeouts":           managed.TimeoutsAttribute(),
		},
	}
}
