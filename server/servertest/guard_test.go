package servertest_test

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/server/servertest"
)

// TestGuardedRoutes writes guards through a follower. Each password stays with its host when two routes
// swap, also when the swap is repeated. No file holds a password.
func TestGuardedRoutes(t *testing.T) {
	nodes := servertest.Cluster(t, 2, servertest.Config{})
	n, ctx := nodes[1], t.Context()
	put := func(name string) *api.Route {
		t.Helper()
		guard := &api.Guard{Users: []api.GuardUser{{Name: "ann", Password: "squeamish-" + name}}}
		r, err := n.Client.PutRoute(ctx, &api.Route{Name: name, Hosts: []string{name + ".test"}, Mode: api.RouteMaintenance, Guard: guard}, nil)
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	a, b := put("a"), put("b")
	if again := put("a"); again.Revision != a.Revision {
		t.Errorf("the same password changed revision %d to %d", a.Revision, again.Revision)
	}
	if again, err := n.Client.PutRoute(ctx, a, nil); err != nil || again.Revision != a.Revision {
		t.Errorf("a put of what was read: %+v, %v", again, err)
	}
	a.Hosts, b.Hosts = b.Hosts, a.Hosts
	for range 2 {
		swap := []api.RoutePut{{Route: *a, IfMatch: &a.Revision, PasswordsFrom: "b"}, {Route: *b, IfMatch: &b.Revision, PasswordsFrom: "a"}}
		if _, err := n.Client.ChangeRoutes(ctx, api.RoutesRequest{Put: swap}); err != nil {
			t.Fatal(err)
		}
		for host, want := range map[string]int{"ann:squeamish-a@a.test": 503, "ann:squeamish-b@b.test": 503, "ann:squeamish-b@a.test": 401} {
			if status, body, err := n.Get(host, "/"); status != want {
				t.Errorf("%s: got %d %s %v, want %d", host, status, body, err, want)
			}
		}
	}
	for _, n := range nodes {
		n.Stop()
		if err := filepath.WalkDir(n.DataDir, func(path string, d fs.DirEntry, err error) error {
			if err != nil || !d.Type().IsRegular() {
				return err
			}
			text, err := os.ReadFile(path)
			if bytes.Contains(text, []byte("squeamish")) {
				t.Errorf("%s holds a password", path)
			}
			return err
		}); err != nil {
			t.Error(err)
		}
	}
}
