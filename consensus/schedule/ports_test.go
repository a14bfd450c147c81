package schedule

import (
	"slices"
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

func port(n int) func(*api.Service) { return func(s *api.Service) { s.Port = n } }

func TestFixedPort(t *testing.T) {
	w := newWorld()
	w.node("n1")
	w.node("n2")
	w.service("old", port(5432))
	w.add("old:a", on("n1"), desired(api.DesiredStopped))
	w.service("db", port(5432))
	w.add("db:a")
	w.service("late", port(5432))
	w.add("late:a")
	w.service("cache", port(6379))
	w.add("cache:a", pin("n1"))
	w.add("cache:b", pin("n1"))
	if got, want := where(w.plan(start)), "cache:a=n1 db:a=n2"; got != want {
		t.Errorf("placed %s, want %s", got, want)
	}
	r, err := Explain(w, start, w, api.PlanRequest{})
	if err != nil {
		t.Fatal(err)
	}
	if late := r.Changes[len(r.Changes)-1]; !slices.Equal(late.Excluded, []api.Exclusion{{Reason: "another instance has port 5432", Nodes: 2}}) {
		t.Errorf("explained %+v", late)
	}
}

func TestPortForPlacedInstances(t *testing.T) {
	w := newWorld()
	w.node("n1")
	w.service("db")
	w.add("db:a", on("n1"))
	w.add("db:b", on("n1"))
	r, err := Explain(w, start, w, api.PlanRequest{Service: &api.Service{Name: "db", Command: "x", Port: 5432}})
	if err != nil || len(r.Changes) != 2 || !strings.Contains(r.Changes[0].Reason, "2 instances there need port 5432") {
		t.Errorf("explained %+v, %v", r, err)
	}
}

// rolling is a world in which the promoted revision of every rollout has port 5432.
type rolling struct{ *world }

func (rolling) ServiceOf(*api.Instance) (*api.Service, bool) { return &api.Service{Port: 5432}, true }

func TestRolloutKeepsTheOldPort(t *testing.T) {
	w := newWorld()
	w.node("n1")
	moving := w.service("old", port(5433), func(s *api.Service) { s.Rollout = &api.Rollout{} })
	w.add("old:a", on("n1"))
	w.service("db", port(5432))
	w.add("db:a")
	if got := where(Plan(rolling{w}, start, w)); got != "" {
		t.Errorf("placed %s during the rollout", got)
	}
	if r, err := Explain(rolling{w}, start, w, api.PlanRequest{}); err != nil || r.Changes[0].Node != "" {
		t.Errorf("explained %+v, %v", r, err)
	}
	moving.Rollout = nil
	if got := where(Plan(rolling{w}, start, w)); got != "db:a=n1" {
		t.Errorf("placed %q after the rollout", got)
	}
}

func TestPrivateNetwork(t *testing.T) {
	w := newWorld()
	w.node("n1", func(n *api.Node) { n.Lacks = map[string]string{api.LacksNetwork: "not root"} })
	w.node("n2")
	w.service("db", port(5432), func(s *api.Service) { s.Network = api.NetworkPrivate })
	w.add("db:a")
	w.add("db:b")
	w.service("plain")
	w.add("plain:a", pin("n1"))
	if got, want := where(w.plan(start)), "db:a=n2 db:b=n2 plain:a=n1"; got != want {
		t.Errorf("placed %s, want %s", got, want)
	}
}

func TestNodeWithoutImages(t *testing.T) {
	w := newWorld()
	w.node("n1", func(n *api.Node) { n.Lacks = map[string]string{api.LacksImages: "not root"} })
	w.node("n2")
	w.service("db", func(s *api.Service) { s.Image = "db:1" })
	w.add("db:a")
	w.add("db:b")
	if got, want := where(w.plan(start)), "db:a=n2 db:b=n2"; got != want {
		t.Errorf("placed %s, want %s", got, want)
	}
}
