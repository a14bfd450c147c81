package instance_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/provider/acctest"
)

const tenantConfig = `
terraform {
  required_providers {
    ten = { source = "tenement/ten" }
  }
}
resource "ten_service" "notes" {
  name               = "notes"
  command            = "true"
  isolation          = "process"
  max_restarts       = -1
  storage_quota_soft = true
  env                = { PLAN = "free" }
}
resource "ten_instance" "alice" {
  service = ten_service.notes.name
  id      = "alice"
  %s
}
data "ten_instance" "alice" {
  service = ten_instance.alice.service
  id      = "alice"
}
output "own" {
  value = join(" ", compact(concat(coalesce(data.ten_instance.alice.env_names, []), [data.ten_instance.alice.storage_quota])))
}
`

func TestOwnSettings(t *testing.T) {
	t.Parallel()
	c, d := acctest.Here(t, 1, acctest.Config{Machine: acctest.Breaking(t)}), acctest.Workspace(t, t.TempDir())
	try := func(attributes string) (string, error) {
		d.Write("main.tf", c.HCL(tenantConfig, strings.ReplaceAll(attributes, ";", "\n")))
		return d.Try(t.Context(), "apply", "-auto-approve")
	}
	// apply checks the environment at once: the apply has waited for the restart.
	apply := func(attributes, own string, env ...string) string {
		t.Helper()
		out, err := try(attributes)
		if err != nil || !strings.Contains(out, "\nown = \""+own+`"`) {
			t.Fatalf("want own = %q: %v\n%s", own, err, out)
		}
		state, err := os.ReadFile(filepath.Join(d.Path, "terraform.tfstate"))
		if err != nil || strings.Contains(out+string(state), "hunter") {
			t.Errorf("a secret is in the output or the state: %v", err)
		}
		_, got, err := c.Nodes[0].Get("alice.notes.localhost", "/env")
		for _, line := range env {
			if !slices.Contains(strings.Split(got, "\n"), line) {
				t.Fatalf("alice lacks %s: %q, %v", line, got, err)
			}
		}
		return out
	}
	apply(`env = { PLAN = "gold" }; storage_quota = "1024KiB"; env_wo = { KEY = "hunter1" }`, "KEY PLAN 1MiB", "PLAN=gold", "KEY=hunter1")
	apply(`env_wo = { KEY = "hunter2" }`, "KEY", "PLAN=free", "KEY=hunter1")

	byHand := api.SettingsChange{Env: map[string]string{"NOTE": "by hand"}, StorageQuota: new(2 * api.MiB)}
	if _, err := c.Client.ChangeSettings(t.Context(), api.Ref{Service: "notes", ID: "alice"}, byHand); err != nil {
		t.Fatal(err)
	}
	if out := apply("", "KEY NOTE 2MiB"); !strings.Contains(out, "0 added, 0 changed") {
		t.Errorf("settings that the configuration does not name are drift:\n%s", out)
	}
	apply(`env_wo = { KEY = "hunter2" }; env_wo_version = 2`, "KEY NOTE 2MiB", "KEY=hunter2", "NOTE=by hand")

	if out, err := try(`env = { VERSION = "broken" }`); err == nil || !strings.Contains(out, "notes:alice has failed") {
		t.Fatalf("a broken setting: %v\n%s", err, out)
	}
	apply(`env = {}; env_wo = {}; storage_quota = "0"`, "", "PLAN=free")
	d.Run("plan", "-detailed-exitcode")
}
