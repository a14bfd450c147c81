package provider_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
	"github.com/tenement-fleet/tenement/provider/acctest"
)

// oneOfEach declares an object of each kind that has a name. Their resources are called as
// given, which is no part of them.
func oneOfEach(called, rest string) string {
	return fmt.Sprintf(`
resource "ten_service" "%[1]s" {
  name      = "web"
  command   = "true"
  isolation = "process"
  %[2]s
}
resource "ten_instance" "%[1]s" {
  service = "web"
  id      = "blue"
  %[2]s
  depends_on = [ten_service.%[1]s]
}
resource "ten_fleet" "%[1]s" {
  service  = "web"
  name     = "green"
  replicas = 2
  %[2]s
  depends_on = [ten_service.%[1]s]
}
resource "ten_route" "%[1]s" {
  name     = "shop"
  hosts    = ["shop.test"]
  backends = [{ service = "web", fleet = "green" }]
  %[2]s
}
resource "ten_token" "%[1]s" {
  secret_wo = "ten_0123456789ab_%[3]s"
  %[2]s
}
`, called, rest, strings.Repeat("A", 43))
}

// revisions returns those of what oneOfEach declares, and fails the test unless all are there.
func revisions(t *testing.T, c *client.Client) [5]uint64 {
	t.Helper()
	ctx := t.Context()
	s, err1 := c.Service(ctx, "web")
	i, err2 := c.Instance(ctx, api.Ref{Service: "web", ID: "blue"})
	f, err3 := c.Fleet(ctx, api.Ref{Service: "web", ID: "green"})
	r, err4 := c.StoredRoute(ctx, "shop")
	for _, err := range []error{err1, err2, err3, err4} {
		if err != nil {
			t.Fatalf("gone: %v", err)
		}
	}
	tokens, err := c.Tokens(ctx)
	for _, k := range tokens {
		if k.ID == "0123456789ab" {
			return [5]uint64{s.Revision, i.Revision, f.Revision, r.Revision, k.Revision}
		}
	}
	t.Fatalf("the token is gone: %v", err)
	return [5]uint64{}
}

// TestNameTaken: a create takes nothing over, however alike it is, so that no destroy removes
// what another resource, state or person has made.
func TestNameTaken(t *testing.T) {
	c := acctest.Here(t, 1, acctest.Config{}) // no election ends within its time-outs
	impatient := `timeouts = { create = "1s" }`
	mine := acctest.Workspace(t, t.TempDir())
	mine.Write("main.tf", need+c.HCL("%s", oneOfEach("mine", "")))
	mine.Run("apply", "-auto-approve")
	made := revisions(t, c.Client)
	ids := map[string]string{"ten_instance": "web:blue", "ten_fleet": "web:green", "ten_route": "shop", "ten_token": "0123456789ab"}

	t.Run("another state", func(t *testing.T) {
		other := acctest.Workspace(t, t.TempDir())
		other.Write("main.tf", need+c.HCL("%s", strings.ReplaceAll(oneOfEach("other", impatient), "depends_on", "# ")))
		out, err := other.Try(t.Context(), "apply", "-auto-approve")
		if err == nil {
			t.Error("the apply took over what is there")
		}
		text := strings.ReplaceAll(out, "│ ", "")
		ids["ten_service"] = "web"
		for kind, id := range ids {
			if block := fmt.Sprintf("  import {\n    to = %s.NAME\n    id = %q\n  }\n", kind, id); !strings.Contains(text, block) {
				t.Errorf("no import block for %s in\n%s", kind, out)
			}
		}
		other.Run("destroy", "-auto-approve")
		if got := revisions(t, c.Client); got != made {
			t.Errorf("revisions were %v and are %v", made, got)
		}
	})
	t.Run("create before destroy", func(t *testing.T) {
		mine.Write("main.tf", need+c.HCL("%s", oneOfEach("mine", impatient+"\n  lifecycle { create_before_destroy = true }")))
		for kind := range ids {
			out, err := mine.Try(t.Context(), "apply", "-auto-approve", "-replace="+kind+".mine")
			if err == nil || !strings.Contains(out, "create_before_destroy") {
				t.Errorf("%s: %v\n%s", kind, err, out)
			}
		}
		mine.Run("taint", "ten_fleet.mine")
		if out, err := mine.Try(t.Context(), "apply", "-auto-approve"); err == nil {
			t.Errorf("a tainted fleet was replaced by itself:\n%s", out)
		}
		if got := revisions(t, c.Client); got != made {
			t.Errorf("revisions were %v and are %v", made, got)
		}
		mine.Run("untaint", "ten_fleet.mine")
	})
}

// TestNameFreed: a create waits for the object of its name that the same apply removes, and
// the destroy means that one alone.
func TestNameFreed(t *testing.T) {
	c := acctest.Start(t, 1, acctest.Config{})
	w := acctest.Workspace(t, t.TempDir())
	w.Write("main.tf", need+c.HCL("%s", oneOfEach("one", "")))
	w.Run("apply", "-auto-approve")
	before := revisions(t, c.Client)
	w.Write("main.tf", need+c.HCL("%s", oneOfEach("two", ""))) // and nothing says that it moved
	w.Run("apply", "-auto-approve")
	const route = 3 // which passes over as it is, so that no request is refused
	for n, after := range revisions(t, c.Client) {
		if kept := after == before[n]; kept != (n == route) {
			t.Errorf("object %d is the old one: %v", n, kept)
		}
	}
	w.Run("plan", "-detailed-exitcode")

	list := func(ids string) {
		t.Helper()
		w.Write("main.tf", need+c.HCL(`
locals { tenants = [%s] }
resource "ten_service" "app" {
  name      = "app"
  command   = "true"
  isolation = "process"
}
resource "ten_instance" "tenant" {
  count   = length(local.tenants)
  service = ten_service.app.name
  id      = local.tenants[count.index]
}
`, ids))
		w.Run("apply", "-auto-approve")
		w.Run("plan", "-detailed-exitcode")
	}
	list(`"ann", "bob", "cat", "dan"`)
	list(`"bob", "cat", "dan"`)
	all, err := c.Client.Instances(t.Context(), client.InstanceQuery{Service: "app"})
	if err != nil || len(all) != 3 || all[0].ID != "bob" || all[2].ID != "dan" {
		t.Errorf("got %d instances, %v", len(all), err)
	}
}
