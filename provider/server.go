package provider

import (
	"context"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"sync"

	"github.com/hashicorp/terraform-plugin-framework/providerserver"
	"github.com/hashicorp/terraform-plugin-go/tfprotov6"
	"github.com/hashicorp/terraform-plugin-go/tftypes"
)

// NewServer returns what Terraform talks to.
func NewServer(p *Provider) tfprotov6.ProviderServer {
	f, ok := providerserver.NewProtocol6(p)().(framework)
	if !ok {
		panic("the framework serves no lists or actions") // another version of the framework
	}
	return &server{framework: f, schemas: sync.OnceValues(func() (*tfprotov6.GetProviderSchemaResponse, error) {
		return f.GetProviderSchema(context.Background(), &tfprotov6.GetProviderSchemaRequest{})
	})}
}

// framework is a server with all that the framework's has.
type framework interface {
	tfprotov6.ProviderServer
	tfprotov6.ListResourceServer
	tfprotov6.ActionServer
}

// server is the framework's server with better errors for numbers. All numbers of the provider are
// whole. The framework calls a fraction a bug of the provider.
type server struct {
	framework
	schemas func() (*tfprotov6.GetProviderSchemaResponse, error)
}

// ValidateResourceConfig implements tfprotov6.ProviderServer.
func (s *server) ValidateResourceConfig(ctx context.Context, req *tfprotov6.ValidateResourceConfigRequest) (*tfprotov6.ValidateResourceConfigResponse, error) {
	resp, err := s.framework.ValidateResourceConfig(ctx, req)
	if err == nil {
		resp.Diagnostics = s.whole(resp.Diagnostics, req.Config, func(all *tfprotov6.GetProviderSchemaResponse) *tfprotov6.Schema {
			return all.ResourceSchemas[req.TypeName]
		})
	}
	return resp, err
}

// ValidateDataResourceConfig implements tfprotov6.ProviderServer.
func (s *server) ValidateDataResourceConfig(ctx context.Context, req *tfprotov6.ValidateDataResourceConfigRequest) (*tfprotov6.ValidateDataResourceConfigResponse, error) {
	resp, err := s.framework.ValidateDataResourceConfig(ctx, req)
	if err == nil {
		resp.Diagnostics = s.whole(resp.Diagnostics, req.Config, func(all *tfprotov6.GetProviderSchemaResponse) *tfprotov6.Schema {
			return all.DataSourceSchemas[req.TypeName]
		})
	}
	return resp, err
}

// ValidateEphemeralResourceConfig implements tfprotov6.ProviderServer.
func (s *server) ValidateEphemeralResourceConfig(
	ctx context.Context, req *tfprotov6.ValidateEphemeralResourceConfigRequest,
) (*tfprotov6.ValidateEphemeralResourceConfigResponse, error) {
	resp, err := s.framework.ValidateEphemeralResourceConfig(ctx, req)
	if err == nil {
		resp.Diagnostics = s.whole(resp.Diagnostics, req.Config, func(all *tfprotov6.GetProviderSchemaResponse) *tfprotov6.Schema {
			return all.EphemeralResourceSchemas[req.TypeName]
		})
	}
	return resp, err
}

// whole replaces the framework's errors about fractions.
func (s *server) whole(
	found []*tfprotov6.Diagnostic, config *tfprotov6.DynamicValue, of func(*tfprotov6.GetProviderSchemaResponse) *tfprotov6.Schema,
) []*tfprotov6.Diagnostic {
	if len(found) == 0 {
		return found
	}
	all, err := s.schemas()
	if err != nil || of(all) == nil {
		return found
	}
	value, err := config.Unmarshal(of(all).ValueType())
	if err != nil {
		return found
	}
	for _, bad := range fractions(value) {
		found = append(slices.DeleteFunc(found, func(d *tfprotov6.Diagnostic) bool {
			return d.Attribute != nil && strings.HasPrefix(bad.Attribute.String(), d.Attribute.String())
		}), bad)
	}
	return found
}

// fractions returns an error for each number in a value that is not whole.
func fractions(value tftypes.Value) []*tfprotov6.Diagnostic {
	var out []*tfprotov6.Diagnostic
	_ = tftypes.Walk(value, func(at *tftypes.AttributePath, v tftypes.Value) (bool, error) { // it returns no error
		var n *big.Float
		if v.Type().Is(tftypes.Number) && v.IsKnown() && !v.IsNull() && v.As(&n) == nil && !n.IsInt() {
			out = append(out, &tfprotov6.Diagnostic{
				Severity: tfprotov6.DiagnosticSeverityError, Attribute: at,
				Summary: "Not a whole number", Detail: fmt.Sprintf("Got %s, want a whole number.", n.Text('g', -1)),
			})
		}
		return true, nil
	})
	return out
}
