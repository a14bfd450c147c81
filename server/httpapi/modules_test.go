package httpapi

import (
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/terraform/modules"
)

func TestModuleRequests(t *testing.T) {
	f := newFixture(t)
	const archive = "fleet/ten/" + modules.Version + "/module.zip"
	for _, tc := range []struct {
		path, host string
		status     int
		want       string
	}{
		{archive, "Ten.test:8443", 200, `source = "ten.test:8443/tenement/ten"`},
		{archive, `${file("x")}`, 400, "Host"},
		{"fleet/ten/0.0.7/download", "", 404, modules.Version},
		{"%2e/ten/versions", "", 404, "cloud-init, fleet, local"},
	} {
		w := f.do(request("", "GET", api.RegistryModules+"tenement/"+tc.path, "", "X-Forwarded-Host", tc.host))
		if w.Code != tc.status || !strings.Contains(w.Body.String(), tc.want) {
			t.Errorf("%s at %s: got %d %.200q", tc.path, tc.host, w.Code, w.Body)
		}
	}
}
