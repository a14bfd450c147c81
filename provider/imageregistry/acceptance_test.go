package imageregistry_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/hashicorp/terraform-plugin-testing/helper/resource"
	"github.com/hashicorp/terraform-plugin-testing/terraform"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/provider/acctest"
)

// A login is created, gets its password back after a change from outside, is imported and is destroyed.
func TestImageRegistry(t *testing.T) {
	const host = "127.0.0.1:5000"
	c := acctest.Start(t, 1, acctest.Config{})
	var seen uint64
	step := resource.TestStep{
		Config: c.HCL("resource \"ten_image_registry\" \"a\" {\nhost = %q\nusername = \"me\"\npassword_wo = \"SECRET\"\n}", host),
		Check: func(s *terraform.State) error {
			r, err := c.Client.ImageRegistry(t.Context(), host)
			kept := fmt.Sprint(s.RootModule().Resources["ten_image_registry.a"].Primary.Attributes)
			if err != nil || r.PasswordRevision <= seen || strings.Contains(kept, "SECRET") {
				return fmt.Errorf("the cluster has %+v, %w; the state has %s", r, err, kept)
			}
			return nil
		},
	}
	drifted := step
	drifted.PreConfig = func() {
		r, err := c.Client.PutImageRegistry(t.Context(), &api.ImageRegistry{Host: host, Username: "me", Password: "other"}, nil)
		if err != nil {
			t.Fatal(err)
		}
		seen = r.PasswordRevision
	}
	acctest.Run(t,
		resource.TestStep{
			Config:      c.HCL("resource \"ten_image_registry\" \"a\" {\nhost = %q\nusername = \"me\"\n}", host),
			ExpectError: regexp.MustCompile("Missing password_wo"),
		},
		step, drifted,
		resource.TestStep{
			ResourceName: "ten_image_registry.a", ImportState: true, ImportStateId: host, ImportStateVerify: true,
			ImportStateVerifyIdentifierAttribute: "host", ImportStateVerifyIgnore: []string{"password_revision"},
		},
	)
	if all, err := c.Client.ImageRegistries(t.Context()); err != nil || len(all) > 0 {
		t.Errorf("after the destroy: %v, %v", all, err)
	}
}
