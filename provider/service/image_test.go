package service_test

import (
	"fmt"
	"os"
	"regexp"
	"runtime"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/hashicorp/terraform-plugin-testing/helper/resource"
	"github.com/hashicorp/terraform-plugin-testing/plancheck"

	"github.com/tenement-fleet/tenement/api"
	rt "github.com/tenement-fleet/tenement/internal/registrytest"
	"github.com/tenement-fleet/tenement/provider/acctest"
)

// An apply returns with the image pulled. Each plan after it is empty, which the test kit sees to.
func TestImage(t *testing.T) {
	c := acctest.Here(t, 1, acctest.Config{})
	image := rt.Start(t, nil).Push("shop:1", rt.Image(t, "linux/"+runtime.GOARCH, v1.Config{Cmd: []string{"/app"}}, rt.Layer(t, rt.Tar(t, rt.File("app", 0o755, "1")))))
	step := func(hcl string, want api.Service) resource.TestStep {
		want.Name = "web"
		want.SetDefaults()
		return resource.TestStep{Config: c.HCL("%s", hcl), Check: func(*terraformState) error {
			got, err := c.Client.Service(t.Context(), "web")
			if err == nil && (!got.Equal(&want) || got.Unbuilt() || got.Rollout != nil) {
				err = fmt.Errorf("got %+v, want %+v", got, want)
			}
			return err
		}}
	}
	with := func(rest string) string { return service("web", fmt.Sprintf("image = %q\n%s", image, rest)) }
	imported := resource.TestStep{
		ResourceName: at, ImportState: true, ImportStateId: "web", ImportStateVerify: true, ImportStateVerifyIdentifierAttribute: "name",
	}
	unknown := fmt.Sprintf("resource \"terraform_data\" \"image\" { input = %q }\n", image) +
		service("web", "image = terraform_data.image.output\nuser = \"app\"\nwritable = [\"/data\"]")
	failing := resource.TestStep{Config: c.HCL("%s", service("web", fmt.Sprintf("image = %q", image+"typo"))), ExpectError: regexp.MustCompile(`shop:1typo`)}
	steps := []resource.TestStep{step(unknown, api.Service{Image: image, User: "app", Writable: []string{"/data"}})}
	if os.Getenv("TEN_E2E_LONG") == "" {
		t.Log("SKIPPED: import, a failed pull and the changes between image and command need TEN_E2E_LONG=1")
		acctest.Run(t, steps...)
		return
	}
	same := step(with("network = \"private\"\nstartup_timeout = \"60s\""), api.Service{Image: image})
	same.ConfigPlanChecks.PreApply = []plancheck.PlanCheck{plancheck.ExpectEmptyPlan()}
	acctest.Run(t, append(steps, imported, failing,
		resource.TestStep{Config: failing.Config, PlanOnly: true, ExpectNonEmptyPlan: true},
		step(with("args = []"), api.Service{Image: image, Args: []string{}}), imported,
		step(with(""), api.Service{Image: image}), same,
		step(with(`command = "/app -v"
network = "host"
startup_timeout = "10s"
writable_root = false
internal = false
stop_signal = "int"
health_command = "true"
allow = ["shop:*"]`), api.Service{
			Image: image, Command: "/app -v", Network: api.NetworkHost, StartupTimeout: api.Seconds(10),
			StopSignal: "SIGINT", HealthCommand: "true", Allow: []api.Callers{"shop:*"},
		}),
		step(service("web", `command = "true"`), api.Service{Command: "true"}),
		step(with("args = [\"a\"]\nwritable_root = true\ninternal = true")+`data "ten_service" "web" { name = ten_service.web.name }`,
			api.Service{Image: image, Args: []string{"a"}, WritableRoot: true, Internal: true}),
	)...)
}
