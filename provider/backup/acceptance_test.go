package backup_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"filippo.io/age"
	"github.com/hashicorp/terraform-plugin-testing/helper/resource"
	"github.com/hashicorp/terraform-plugin-testing/terraform"
	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/provider/acctest"
	"github.com/tenement-fleet/tenement/provider/internal/managed"
)

// A plan is created, gets new credentials, survives a rename without `moved`, and is destroyed.
func TestBackup(t *testing.T) {
	var signed atomic.Value
	s3 := gofakes3.New(s3mem.New(), gofakes3.WithAutoBucket(true)).Server()
	storage := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		signed.Store(r.Header.Get("Authorization"))
		s3.ServeHTTP(w, r)
	}))
	t.Cleanup(storage.Close)
	c := acctest.Start(t, 1, acctest.Config{})
	key, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	step := func(name string, version int) resource.TestStep {
		access := fmt.Sprint("SECRET-", version)
		return resource.TestStep{
			Config: c.HCL(`resource "ten_backup" %q {
  to                 = "s3://bucket/ten"
  endpoint           = %q
  schedule           = "manual"
  key_wo             = "# from age-keygen\n%s\n"
  access_key_wo      = %q
  secret_key_wo      = "SECRET"
  secrets_wo_version = %d
}`, name, storage.URL, key, access, version),
			Check: func(s *terraform.State) error {
				if _, err := c.Client.Backups(t.Context(), ""); err != nil {
					return err
				}
				kept := fmt.Sprint(s.RootModule().Resources["ten_backup."+name].Primary.Attributes)
				if !strings.Contains(fmt.Sprint(signed.Load()), access) || strings.Contains(kept, "SECRET") {
					return fmt.Errorf("the cluster signs with %v, and the state has %s", signed.Load(), kept)
				}
				return nil
			},
		}
	}
	refused := func(body, want string) resource.TestStep {
		return resource.TestStep{Config: c.HCL("resource \"ten_backup\" \"a\" {\n%s\n}", body), ExpectError: regexp.MustCompile(want)}
	}
	acctest.Run(t,
		refused("to = \"sftp://u:p@127.0.0.1/d\"\nkeep = \"7\\td\"\nschedule = \"often\"", `(?s)(Invalid (to|keep|schedule|host_key).*){4}`),
		refused(fmt.Sprintf("to = %q", t.TempDir()), "Missing key_wo"),
		refused(`to = "vault"`, "Invalid to"),
		refused(fmt.Sprintf("to = %q\nkey_wo = \"backup.key\"\nprivate_key_wo = \"id\"", t.TempDir()), `(?s)Invalid key_wo.*Invalid private_key_wo|Invalid private_key_wo.*Invalid key_wo`),
		step("a", 1), step("a", 2), step("b", 2),
	)
	if _, err := c.Client.BackupPlan(t.Context()); !managed.IsCode(err, api.CodeNotFound) {
		t.Errorf("after the destroy: %v", err)
	}
}
