package state

import (
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

func guardedBy(g *api.Guard) api.Route {
	return testRoute("shop", func(r *api.Route) { r.Guard = g })
}

func TestGuardIsKept(t *testing.T) {
	d := drive(t)
	hashed := &api.Guard{Allow: []string{"::1"}, Users: []api.GuardUser{{Name: "ann", Hash: "h"}}}
	named := &api.Guard{Allow: []string{"::1"}, Users: []api.GuardUser{{Name: "ann"}}}
	d.fails(putRoute(guardedBy(named)), api.CodeInvalid)
	d.must(putRoute(guardedBy(hashed)))
	before := d.View()
	for _, g := range []*api.Guard{nil, named, hashed} {
		d.must(putRoute(guardedBy(g)))
		d.must(Command{ChangeRoutes: &ChangeRoutes{Put: []PutRoute{{Route: guardedBy(g), IfMatch: ptr(uint64(99))}}}})
		if d.View() != before {
			t.Fatalf("a put with the guard %+v changed something", g)
		}
	}
	paused := testRoute("shop", func(r *api.Route) { r.Mode = api.RoutePause })
	if r := d.must(putRoute(paused)).(*api.Route); r.Mode != api.RoutePause || !r.Guard.Equal(hashed) {
		t.Errorf("after a put without a guard: %+v", r)
	}
	restored := New()
	if err := restored.Restore(strings.NewReader(string(snapshotOf(t, d.View())))); err != nil {
		t.Fatal(err)
	}
	if r, _ := restored.View().Route("shop"); !r.Guard.Equal(hashed) {
		t.Errorf("after a snapshot: %+v", r.Guard)
	}
	if r := d.must(putRoute(guardedBy(&api.Guard{}))).(*api.Route); r.Guard != nil {
		t.Errorf("after a put of an empty guard: %+v", r.Guard)
	}
}

// No guard is stored while a server would not enforce it, and no such server joins afterwards.
func TestGuardNeedsNewServers(t *testing.T) {
	d := drive(t)
	old := func(n *api.Node) { n.StateVersion = 4 }
	d.must(describe("n1"))
	d.must(describe("n2", old))
	c := putRoute(guardedBy(&api.Guard{Allow: []string{"::1"}}))
	if d.View().Trim(&c); api.CodeOf(d.View().Allows(&c)) != api.CodeConflict {
		t.Errorf("allowed beside an old server: %s", encode(t, c))
	}
	d.must(describe("n2"))
	if err := d.View().Allows(&c); err != nil {
		t.Fatal(err)
	}
	d.must(c)
	d.fails(describe("n3", old), api.CodeConflict)
}
