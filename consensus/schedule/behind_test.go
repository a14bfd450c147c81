package schedule

import (
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
)

// A node that does not follow is given nothing, and what it has never heard of goes elsewhere,
// unless another may run beside it that must not. What it runs stays.
func TestBehind(t *testing.T) {
	w := newWorld()
	n1 := w.node("n1")
	w.node("n2")
	w.service("web")
	w.service("db", persist)
	w.service("one", disconnect(api.DisconnectStop))
	w.add("web:runs", on("n1"))
	w.add("db:runs", on("n1"))
	for _, name := range []string{"web:new", "db:new", "one:new", "web:pinned"} {
		w.add(name, func(i *api.Instance) { i.Node, i.Generation = "n1", 1 })
	}
	w.get("web:pinned").Pin = "n1"
	if got := where(w.plan(start)); got != "" {
		t.Errorf("while it follows: got %s", got)
	}
	n1.Behind = "the link is too small"
	w.add("web:next")
	if got, want := where(w.plan(start)), "db:new=n2 web:new=n2 web:next=n2"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// A node that is behind keeps what it would have to hand over, until it follows again.
func TestNoHandoverWhileBehind(t *testing.T) {
	for _, e := range []api.Eligibility{api.EligibilityDraining, ShuttingDown} {
		w := newWorld()
		n1 := w.node("n1", eligibility(e))
		n1.Behind = "its disk is full: free some space"
		w.node("n2")
		w.service("web")
		w.service("db", persist)
		w.service("one", disconnect(api.DisconnectStop))
		w.add("web:runs", on("n1"))
		w.add("db:new", func(i *api.Instance) { i.Node, i.Generation = "n1", 1 })
		w.add("db:runs", on("n1"))
		w.add("db:empty", on("n1"), func(i *api.Instance) { i.Observed.NoData = true })
		w.add("db:sleeps", on("n1"), observed(api.StateAsleep))
		w.add("one:runs", on("n1"))
		drained := func() string {
			var all []state.Placement
			for plan := w.plan(start); len(plan) > 0; plan = w.plan(start) {
				w.apply(t, plan)
				for _, p := range plan {
					w.serve(p.Ref.String())
				}
				all = append(all, plan...)
			}
			return where(all)
		}
		if got, want := drained(), "db:new=n2 web:runs=n2+"; got != want {
			t.Fatalf("%s: got %s, want %s", e, got, want)
		}
		r, err := Explain(w, start, w, api.PlanRequest{Drain: []string{"n1"}})
		if err != nil || len(r.Changes) != 4 {
			t.Fatalf("%s: got %+v, %v", e, r, err)
		}
		for _, d := range r.Changes {
			if !d.Waits || d.Node != "n1" || !strings.Contains(d.Reason, n1.Behind) {
				t.Errorf("%s: got %+v", e, d)
			}
			if _, err := Move(w, w.get(d.Ref.String()), "n2"); api.CodeOf(err) != api.CodeConflict || !strings.Contains(err.Error(), n1.Behind) {
				t.Errorf("%s: move %s: %v", e, d.Ref, err)
			}
		}
		n1.Behind, n1.Eligibility = "", api.EligibilityDraining
		if got, want := drained(), "db:empty=n2 db:runs=n2 db:sleeps=n2 one:runs=n2"; got != want {
			t.Errorf("%s, once it follows: got %s, want %s", e, got, want)
		}
	}
}

func TestALossPlacesNothingOnANodeThatIsBehind(t *testing.T) {
	w := newWorld()
	w.node("n1")
	n2 := w.node("n2")
	n2.Behind = "its disk is full"
	w.service("web")
	w.service("db", persist)
	w.add("web:a", on("n1"))
	w.add("db:copied", on("n1"))
	r, err := Explain(replicated{w, map[string][]*api.Node{"copied": {n2}}}, start, nil, api.PlanRequest{Lose: []string{"n1"}})
	if err != nil || len(r.Changes) != 2 {
		t.Fatalf("got %+v, %v", r, err)
	}
	for _, d := range r.Changes {
		if d.Node != "" || !strings.Contains(d.Why(), "behind (1 node)") {
			t.Errorf("got %+v", d)
		}
	}
}
