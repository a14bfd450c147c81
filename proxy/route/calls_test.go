package route_test

import (
	"errors"
	"maps"
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/proxy/route"
)

func callOf(from, to string) route.Call {
	if !strings.Contains(to, ":") {
		to += ":"
	}
	c, _ := route.ParseCall("call " + from + " " + to)
	return c
}

func putCalled(r *route.Router, name string, source api.Source, weight int) {
	service, id, _ := strings.Cut(name, ":")
	inst := &api.Instance{Service: service, ID: id, Desired: api.DesiredRunning, Source: source, Weight: &weight}
	if source == api.SourceFleet {
		inst.Fleet = "fleet"
	}
	r.PutInstance(inst)
}

func callsRouter(t *testing.T) *route.Router {
	r, err := route.New(route.Config{})
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"shop", "db", "cache", "pool"} {
		r.PutService(&api.Service{Name: name, Source: api.SourceFile, SourceNode: "n1"})
	}
	r.PutService(&api.Service{Name: "far", Source: api.SourceFile, SourceNode: "n2"})
	r.PutService(&api.Service{Name: "open", Allow: []api.Callers{"shop:bob", "db"}})
	r.PutService(&api.Service{Name: "closed", Allow: []api.Callers{api.CallersNone}})
	r.PutService(&api.Service{Name: "pushed", DeclaredWith: &api.DeclaredWith{Services: []string{"shop"}, Instances: []string{"main", "bob"}}})
	for source, names := range map[api.Source]string{
		api.SourceFile:  "shop:alice shop:bob db:alice db:bob cache:main far:main",
		api.SourceAPI:   "db:carol open:x closed:alice pushed:main pushed:bob pushed:carol",
		api.SourceFleet: "pool:fleet-0 pool:fleet-1",
	} {
		for name := range strings.FieldsSeq(names) {
			putCalled(r, name, source, 100)
		}
	}
	return r
}

// reached counts where 100 calls go.
func reached(r *route.Router, from, to string) (map[string]int, error) {
	got := map[string]int{}
	for range 100 {
		m, err := r.Reach(callOf(from, to))
		switch {
		case err != nil:
			return nil, err
		case m.Among != nil:
			m.Target = m.Among.Pick(nil)
		case m.Target == nil:
			m.Target = m.Service.Pick(nil)
		}
		got[m.Target.Ref().ID]++
	}
	return got, nil
}

func TestReach(t *testing.T) {
	r := callsRouter(t)
	for _, c := range []struct {
		from, to, want string
		err            error
	}{
		{"shop:alice", "db:alice", "alice", nil},
		{"shop:alice", "db", "alice", nil},
		{"shop:alice", "cache", "main", nil},
		{"shop:alice", "cache:main", "main", nil},
		{"shop:alice", "pool:fleet-1", "fleet-1", nil},
		{"shop:fleet-0", "pool", "fleet-0 fleet-1", nil},
		{"far:fleet-0", "pool", "fleet-0", nil},
		{"far:alice", "db", "alice", nil},
		{"shop:alice", "pushed", "main", nil},
		{"shop:bob", "open", "x", nil},
		{"db:alice", "open:x", "x", nil},
		{"shop:alice", "db:bob", "", route.ErrRefused},
		{"shop:alice", "db:carol", "", route.ErrRefused},
		{"shop:alice", "db:nobody", "", route.ErrRefused},
		{"shop:alice", "shop:bob", "", route.ErrRefused},
		{"shop:dave", "db", "", route.ErrRefused},
		{"shop:alice", "far", "", route.ErrRefused},
		{"far:x", "cache:main", "", route.ErrRefused},
		{"far:x", "pool", "", route.ErrRefused},
		{"shop:alice", "open", "", route.ErrRefused},
		{"shop:x", "open:x", "", route.ErrRefused},
		{"shop:alice", "closed:alice", "", route.ErrRefused},
		{"shop:alice", "pushed:bob", "", route.ErrRefused},
		{"shop:alice", "pushed:carol", "", route.ErrRefused},
		{"db:alice", "pushed:main", "", route.ErrRefused},
		{"shop:dave", "db:dave", "", route.ErrNoInstance},
		{"shop:alice", "nothing", "", route.ErrNoService},
	} {
		got, err := reached(r, c.from, c.to)
		want := map[string]int{}
		for id := range strings.FieldsSeq(c.want) {
			want[id] = 100 / len(strings.Fields(c.want))
		}
		if !errors.Is(err, c.err) || !maps.Equal(got, want) {
			t.Errorf("%s calls %s: got %v, %v; want %v, %v", c.from, c.to, got, err, want, c.err)
		}
	}
}

func TestReachFollowsChanges(t *testing.T) {
	r := callsRouter(t)
	check := func(when string, want map[string]int) {
		t.Helper()
		if got, err := reached(r, "shop:alice", "cache"); !maps.Equal(got, want) {
			t.Errorf("%s: got %v, %v; want %v", when, got, err, want)
		}
	}
	putCalled(r, "cache:spare", api.SourceAPI, 25)
	check("at first", map[string]int{"main": 100})
	putCalled(r, "cache:spare", api.SourceFile, 25)
	check("the file declares another, which may be a tenant's", map[string]int{"main": 100})
	putCalled(r, "shop:main", api.SourceRequest, 100)
	putCalled(r, "shop:spare", api.SourceRequest, 100)
	check("visitors have made namesakes", map[string]int{"main": 100})
	putCalled(r, "shop:main", api.SourceAPI, 100)
	check("main is a tenant", nil)
}

func TestTenantWithoutItsAppIsNotShared(t *testing.T) {
	r := callsRouter(t)
	r.PutService(&api.Service{Name: "mail", Source: api.SourceFile, SourceNode: "n1"})
	putCalled(r, "mail:first", api.SourceFile, 100)
	if got, err := reached(r, "shop:alice", "mail"); got["first"] != 100 {
		t.Errorf("a service's only instance: got %v, %v", got, err)
	}
	putCalled(r, "mail:bob", api.SourceAPI, 0)
	for _, to := range []string{"mail", "mail:first"} {
		if got, err := reached(r, "shop:alice", to); !errors.Is(err, route.ErrRefused) {
			t.Errorf("%s, one of several: got %v, %v", to, got, err)
		}
	}
}
