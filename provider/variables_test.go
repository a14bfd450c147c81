package provider

import (
	"slices"
	"testing"

	"github.com/hashicorp/terraform-plugin-framework/diag"
)

func TestVariablesOfTheCommandLine(t *testing.T) {
	env := map[string]string{"TENEMENT_SERVER": "http://127.0.0.1:1,127.0.0.1:2,/tmp/ten.sock", "TENEMENT_TOKEN": "two words"}
	p := &Provider{Getenv: func(name string) string { return env[name] }}
	var diags diag.Diagnostics
	if got := p.endpoints(t.Context(), config{}, &diags); !slices.Equal(got, []string{"http://127.0.0.1:1", "http://127.0.0.1:2", "unix:///tmp/ten.sock"}) {
		t.Errorf("got the endpoints %q", got)
	}
	if p.client(t.Context(), config{}, &diags); len(diags) != 1 || diags[0].Summary() != "Invalid token" {
		t.Errorf("TENEMENT_TOKEN was not read: %v", diags)
	}
}
