package alert_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/terraform-plugin-testing/helper/resource"
	"github.com/hashicorp/terraform-plugin-testing/terraform"

	"github.com/tenement-fleet/tenement/provider/acctest"
)

// A receiver is created, gets another URL, is imported and is destroyed.
func TestAlert(t *testing.T) {
	var called atomic.Value
	hook := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { called.Store(r.URL.Path) }))
	t.Cleanup(hook.Close)
	c := acctest.Start(t, 1, acctest.Config{})
	step := func(version int) resource.TestStep {
		secret := fmt.Sprint("/SECRET-", version)
		return resource.TestStep{
			Config: c.HCL(`resource "ten_alert" "a" {
  name               = "chat"
  type               = "slack"
  url_wo             = "%s\n"
  secrets_wo_version = %d
  kinds              = ["server_down"]
  after              = "0s"
  allow_private      = true
}`, hook.URL+secret, version),
			Check: func(s *terraform.State) error {
				if err := c.Client.TestReceiver(t.Context(), "chat"); err != nil {
					return err
				}
				kept := fmt.Sprint(s.RootModule().Resources["ten_alert.a"].Primary.Attributes)
				if called.Load() != secret || strings.Contains(kept, "SECRET") {
					return fmt.Errorf("the cluster calls %v, and the state has %s", called.Load(), kept)
				}
				return nil
			},
		}
	}
	acctest.Run(t,
		resource.TestStep{
			Config:      c.HCL("resource \"ten_alert\" \"a\" {\nname = \"chat\"\ntype = \"slack\"\n}"),
			ExpectError: regexp.MustCompile("Invalid url_wo"),
		},
		step(1), step(2),
		resource.TestStep{
			ResourceName: "ten_alert.a", ImportState: true, ImportStateId: "chat", ImportStateVerify: true,
			ImportStateVerifyIdentifierAttribute: "name", ImportStateVerifyIgnore: []string{"secrets_wo_version"},
		},
	)
	if all, err := c.Client.Receivers(t.Context()); err != nil || len(all) > 0 {
		t.Errorf("after the destroy: %v, %v", all, err)
	}
}
