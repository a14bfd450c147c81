package remote

import (
	"strings"
	"testing"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"

	"github.com/tenement-fleet/tenement/api"
)

// TestJudgeWaiting: a plan tells when what it makes anew has its data on a server that is gone. Of a
// replacement Terraform shows only errors.
func TestJudgeWaiting(t *testing.T) {
	one := api.Ref{Service: "web", ID: "blue"}
	waits := api.Decision{Ref: one, From: "n1", Node: "n1", Reason: "waits for n1, which has its data", Waits: true}
	for _, c := range []struct {
		d                api.Decision
		firm             bool
		errors, warnings int
	}{
		{waits, true, 1, 0},
		{waits, false, 0, 1},
		{api.Decision{Ref: one, From: "n1", Node: "n1", Reason: "stays where it is"}, true, 0, 0},
	} {
		var diags diag.Diagnostics
		s := Subject{Name: "instance web:blue", Firm: c.firm, Blame: func(string) path.Path { return path.Root("service") }}
		(&Remote{}).ReportDecisions(t.Context(), &diags, s, []api.Decision{c.d}, nil)
		if diags.ErrorsCount() != c.errors || diags.WarningsCount() != c.warnings {
			t.Errorf("%+v, firm: %t: %v", c.d, c.firm, diags)
		}
		for _, d := range diags {
			if !strings.Contains(d.Detail(), "waits for n1") {
				t.Errorf("%s: %s", d.Summary(), d.Detail())
			}
		}
	}
}
