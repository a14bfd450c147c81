package route

import (
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

func TestShares(t *testing.T) {
	for name, tc := range map[string]struct {
		cfg    Config
		route  *api.Route
		shared bool
	}{
		"nothing":                {},
		"routing.default":        {cfg: Config{Default: "app"}, shared: true},
		"routing.path":           {cfg: Config{Path: map[string]string{"/app": "app"}}, shared: true},
		"a route without host":   {route: &api.Route{Paths: []string{"/app"}}, shared: true},
		"a route for the domain": {route: &api.Route{Hosts: []string{"localhost"}, Paths: []string{"/app"}}, shared: true},
		"a route elsewhere":      {route: &api.Route{Hosts: []string{"shop.test"}}},
	} {
		tc.cfg.Domain = "localhost"
		r, err := New(tc.cfg)
		if err != nil {
			t.Fatal(err)
		}
		if tc.route != nil {
			tc.route.Name, tc.route.Backends = "r", []api.Backend{{Service: "app"}}
			tc.route.SetDefaults()
			r.PutRoute(tc.route)
		}
		if got := r.Shares("localhost:8080"); got != tc.shared || r.Shares("127.0.0.1:8080") {
			t.Errorf("%s: the domain is shared: %v; the address: %v", name, got, r.Shares("127.0.0.1:8080"))
		}
	}
}
