package settings_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/terraform-plugin-testing/helper/resource"
	"github.com/hashicorp/terraform-plugin-testing/terraform"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/acmetest"
	"github.com/tenement-fleet/tenement/internal/nettest"
	"github.com/tenement-fleet/tenement/provider/acctest"
	"github.com/tenement-fleet/tenement/provider/internal/managed"
)

const (
	domain     = "[settings]\ndomain = \"example.test\"\n"
	bindingKey = "c2VzYW1lLW9mLXRoZS1hdXRob3JpdHktMDEyMzQ1Njc4OQ"
)

// await reads the status until done accepts it. No call blocks until an order has ended.
func await(t *testing.T, c *acctest.Cluster, done func(*api.TLSStatus) bool) {
	t.Helper()
	ticks, late := time.Tick(20*time.Millisecond), time.After(2*time.Minute)
	for {
		s, err := c.Client.TLSStatus(t.Context())
		if err == nil && done(s) {
			return
		}
		select {
		case <-ticks:
		case <-late:
			t.Fatalf("the status stays %+v, %v", s, err)
		}
	}
}

// The settings are created with a wrong password, get the right one by its version, survive a rename
// without `moved`, are imported, and are destroyed.
func TestSettings(t *testing.T) {
	ca := acmetest.Start(t, acmetest.Config{Bindings: map[string]string{"k1": bindingKey}})
	c := acctest.Here(t, 1, acctest.Config{TOML: domain})
	step := func(name, password string, version int, done func(*api.TLSStatus) bool) resource.TestStep {
		return resource.TestStep{
			Config: c.HCL(`resource "ten_settings" %q {
  email              = "ops@example.com"
  directory          = %q
  ca                 = %q
  resolvers          = [%q]
  eab_key_id         = "k1"
  eab_key_wo         = "%s\n"
  dns_provider       = "httpreq"
  dns_env_wo         = { HTTPREQ_ENDPOINT = %q, HTTPREQ_USERNAME = "ten", HTTPREQ_PASSWORD = %q }
  secrets_wo_version = %d
}`, name, ca.Directory, ca.CA, ca.Resolver, bindingKey, ca.HTTPReq()["HTTPREQ_ENDPOINT"], password, version),
			Check: func(s *terraform.State) error {
				await(t, c, done)
				if kept := fmt.Sprint(s.RootModule().Resources["ten_settings."+name].Primary.Attributes); strings.Contains(kept, password) || strings.Contains(kept, bindingKey) {
					return fmt.Errorf("the state has a secret: %s", kept)
				}
				return nil
			},
		}
	}
	failed := func(s *api.TLSStatus) bool { return len(s.Queue) > 0 && s.Queue[0].Problem != "" }
	certified := func(s *api.TLSStatus) bool {
		return len(s.Certificates) > 0 && s.Certificates[0].Names[0] == "*.example.test"
	}
	acctest.Run(t,
		step("a", "not-the-password", 1, failed), step("a", acmetest.Password, 2, certified), step("b", acmetest.Password, 2, certified),
		resource.TestStep{
			ResourceName: "ten_settings.b", ImportState: true, ImportStateId: "cluster", ImportStateVerify: true, ImportStateVerifyIgnore: []string{"secrets_wo_version"},
		},
	)
	if _, err := c.Client.ACME(t.Context()); !managed.IsCode(err, api.CodeNotFound) {
		t.Errorf("after the destroy: %v", err)
	}
}

// A plan finds wrong settings and secrets. It warns of an authority that can't be used.
func TestPlan(t *testing.T) {
	ca := acmetest.Start(t, acmetest.Config{})
	c := acctest.Here(t, 1, acctest.Config{TOML: domain})
	dir := acctest.Workspace(t, t.TempDir())
	run := func(body, want string, args ...string) {
		t.Helper()
		dir.Write("main.tf", "terraform {\n  required_providers {\n    ten = { source = \"tenement/ten\" }\n  }\n}\n"+
			c.HCL("resource \"ten_settings\" \"a\" {\ndirectory = %q\n%s\n}\n", ca.Directory, body))
		out, err := dir.Try(t.Context(), args...)
		if !regexp.MustCompile("(?s)"+want).MatchString(out) || (err != nil) != strings.Contains(want, "Invalid") {
			t.Errorf("%s: got %v, want %s in\n%s", body, err, want, out)
		}
	}
	const email = "email = \"ops@example.com\"\n"
	run("email = \"ops\"\nca = \"x\"\ndns_provider = \"route53\"\nresolvers = [\"ns\"]", `(Invalid (email|ca|dns_provider|resolvers).*){4}`, "plan")
	run(email+"eab_key_id = \"k1\"\ndns_provider = \"hetzner\"", `(Invalid (eab_key_wo|dns_env_wo).*){2}`, "plan")

	// The authority's root is left out, so that nothing is ordered and no resolver is asked.
	untrusting := email + `resolvers = ["127.0.0.1"]`
	run(untrusting, "1 added", "apply", "-auto-approve")
	await(t, c, func(s *api.TLSStatus) bool { return s.AuthorityProblem != "" })
	run(untrusting, `No changes.*Warning: No certificate can be ordered.*unknown\s+root`, "plan")
}

// 'ten install --email' leaves settings behind, which an apply replaces.
func TestReplacesAServersOwn(t *testing.T) {
	ca := acmetest.Start(t, acmetest.Config{})
	c := acctest.Here(t, 1, acctest.Config{TOML: fmt.Sprintf("%stls_port = %d\n[settings.tls]\nenabled = true\nacme_email = 'file@example.com'\nacme_directory = %q\n",
		domain, nettest.ReservePort(t), ca.Directory)})
	await(t, c, func(s *api.TLSStatus) bool { return s.Authority != "" })
	acctest.Run(t, resource.TestStep{
		Config: c.HCL("resource \"ten_settings\" \"a\" {\nemail = \"ops@example.com\"\ndirectory = %q\n}\n", ca.Directory),
		Check:  resource.TestCheckResourceAttr("ten_settings.a", "email", "ops@example.com"),
	})
}
