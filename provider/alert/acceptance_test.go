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

// A receiver is created, gets another URL, gets it back after a change from outside, is imported and is destroyed.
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
	drifted := step(2)
	drifted.PreConfig = func() {
		r, err := c.Client.Receiver(t.Context(), "chat")
		if err == nil {
			r.Secrets.URL = hook.URL + "/other"
			_, err = c.Client.PutReceiver(t.Context(), r, nil)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	acctest.Run(t,
		resource.TestStep{
			Config:      c.HCL("resource \"ten_alert\" \"a\" {\nname = \"chat\"\ntype = \"slack\"\n}"),
			ExpectError: regexp.MustCompile("url_wo is required"),
		},
		step(1), step(2), drifted,
		resource.TestStep{
			ResourceName: "ten_alert.a", ImportState: true, ImportStateId: "chat", ImportStateVerify: true,
			ImportStateVerifyIdentifierAttribute: "name", ImportStateVerifyIgnore: []string{"secrets_wo_version", "secrets_revision"},
		},
	)
	if all, err := c.Client.Receivers(t.Context()); err != nil || len(all) > 0 {
		t.Errorf("after the destroy: %v, %v", all, err)
	}
}
