package route_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/hashicorp/terraform-plugin-testing/helper/resource"
	"github.com/hashicorp/terraform-plugin-testing/plancheck"
	"github.com/hashicorp/terraform-plugin-testing/terraform"

	"github.com/tenement-fleet/tenement/provider/acctest"
)

const guarded = `
resource "ten_route" "r" {
  name  = %q
  hosts = ["staging.test"]
  mode  = "maintenance"
  %s
}
data "ten_route" "r" {
  name       = ten_route.r.name
  depends_on = [ten_route.r]
}
`

// visits checks the status that each "user:password" gets, and that the state holds no password. A
// visitor who passes the guard gets the 503 of the maintenance.
func visits(t *testing.T, c *acctest.Cluster, want map[string]int) resource.TestCheckFunc {
	return func(s *terraform.State) error {
		for who, status := range want {
			req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+who+"@staging.test/", nil)
			if err != nil {
				return err
			}
			resp, err := c.Nodes[0].HTTP.Do(req)
			if err != nil {
				return err
			}
			if _ = resp.Body.Close(); resp.StatusCode != status {
				return fmt.Errorf("%s got %d, want %d", who, resp.StatusCode, status)
			}
		}
		if text := s.String(); strings.Contains(text, "hunter") || strings.Contains(text, "$2a$") {
			return fmt.Errorf("the state has a password or a hash: %s", text)
		}
		return nil
	}
}

// planHides fails if the plan holds a password outside its copy of the configuration.
type planHides struct{}

func (planHides) CheckPlan(_ context.Context, req plancheck.CheckPlanRequest, resp *plancheck.CheckPlanResponse) {
	text, err := json.Marshal([]any{req.Plan.ResourceChanges, req.Plan.PlannedValues})
	if resp.Error = err; strings.Contains(string(text), "hunter") {
		resp.Error = fmt.Errorf("the plan has a password: %s", text)
	}
}

// A password is written for a new user and for a new version, and only then. It survives a rename.
func TestGuard(t *testing.T) {
	c := acctest.Here(t, 1, acctest.Config{})
	step := func(name, rest string, action plancheck.ResourceActionType, want map[string]int, more ...resource.TestCheckFunc) resource.TestStep {
		return resource.TestStep{
			Config: c.HCL(guarded, name, rest), Check: resource.ComposeTestCheckFunc(append(more, visits(t, c, want))...),
			ConfigPlanChecks: resource.ConfigPlanChecks{PreApply: []plancheck.PlanCheck{plancheck.ExpectResourceAction("ten_route.r", action), planHides{}}},
		}
	}
	const update, version = plancheck.ResourceActionUpdate, "\n  passwords_wo_version = 2"
	acctest.Run(t,
		step("a", "passwords_wo = { ann = \"hunter1\" }\n  open_default_hosts = true", plancheck.ResourceActionCreate, map[string]int{"ann:hunter1": 503, "ann:x": 401},
			resource.TestCheckResourceAttr("data.ten_route.r", "users.0", "ann"), resource.TestCheckResourceAttr("data.ten_route.r", "open_default_hosts", "true")),
		step("b", `passwords_wo = { bob = "hunter3", ann = "hunter2" }`, update, map[string]int{"ann:hunter1": 503, "ann:hunter2": 401, "bob:hunter3": 503}),
		step("b", `passwords_wo = { ann = "hunter4" }`+version, update, map[string]int{"ann:hunter4": 503, "ann:hunter1": 401, "bob:hunter3": 401}),
		step("b", `allow = ["127.0.0.0/8", "::1"]`, update, map[string]int{"ann:hunter4": 503, "ann:x": 401}),
		resource.TestStep{ResourceName: "ten_route.r", ImportState: true, ImportStateId: "b", ImportStateVerify: true, ImportStateVerifyIdentifierAttribute: "name", ImportStateVerifyIgnore: []string{"open_default_hosts"}},
		step("b", "allow = [\"192.0.2.1\"]\n  passwords_wo = {}", update, map[string]int{"ann:hunter4": 403}),
		step("b", "", update, map[string]int{"any:body": 503}),
	)
}

func TestBadGuards(t *testing.T) {
	c := acctest.Here(t, 1, acctest.Config{})
	bad := func(rest, want string) resource.TestStep {
		return resource.TestStep{Config: c.HCL(guarded, "a", rest), ExpectError: regexp.MustCompile("(?s)" + want)}
	}
	acctest.Run(t,
		bad(`allow = ["10.0.0.5/8"]`, `Invalid allow.*10\.0\.0\.0/8`),
		bad(`passwords_wo = { ann = "" }`, `Invalid password.*ann`),
		bad(`passwords_wo = { "a b" = "x" }`, `Invalid user`),
	)
}
