package schedule

import (
	"maps"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

// replicated is a world in which instances have replicas.
type replicated struct {
	*world
	holders map[string][]*api.Node // by id of the instance
}

func (r replicated) Holders(i *api.Instance) []*api.Node      { return r.holders[i.ID] }
func (r replicated) WaitsFor(*api.Instance, *api.Node) string { return "waits" }

func (r replicated) ReplicaAt(i *api.Instance) string {
	if all := r.holders[i.ID]; len(all) > 0 {
		return all[0].ID
	}
	return ""
}

func TestExplainALoss(t *testing.T) {
	w := newWorld()
	w.node("n1")
	n2, n3 := w.node("n2"), w.node("n3")
	w.service("web")
	w.add("web:sleeper", on("n1"), desired(api.DesiredAsleep), observed(api.StateAsleep))
	w.add("web:pinned", on("n1"), pin("n1"))
	w.add("web:elsewhere", on("n3"))
	w.service("once", disconnect(api.DisconnectStop))
	w.add("once:leased", on("n1"))
	w.service("db", persist)
	for _, id := range []string{"alone", "copied", "copy-lost"} {
		w.add("db:"+id, on("n1"), observed(api.StateRunning))
	}
	v := replicated{w, map[string][]*api.Node{"copied": {n2, n3}, "copy-lost": {n2}}}

	r, err := Explain(v, start, nil, api.PlanRequest{Lose: []string{"name-n1", "n2"}}) // only a leader has leases
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]string{}
	for _, d := range r.Changes {
		if got[d.Ref.ID] = d.Node; d.Waits {
			got[d.Ref.ID] = "waits"
		}
	}
	want := map[string]string{"sleeper": "n3", "pinned": "", "leased": "n3", "alone": "waits", "copied": "n3", "copy-lost": "waits"}
	if !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	if _, err := Explain(v, start, nil, api.PlanRequest{Lose: []string{"n9"}}); api.CodeOf(err) != api.CodeNotFound {
		t.Errorf("an unknown node: %v", err)
	}
}
