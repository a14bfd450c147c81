package route

import (
	"maps"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

func TestAnswersAndVisits(t *testing.T) {
	r, err := New(Config{})
	if err != nil {
		t.Fatal(err)
	}
	in := &api.Instance{Service: "web", ID: "a", Desired: api.DesiredRunning}
	ref, ep := in.Ref(), api.Endpoint{Network: "unix", Address: "/s"}
	r.PutService(&api.Service{Name: "web"})
	r.PutInstance(in)
	answer := func(failed bool) {
		target, _ := r.find(ref)
		b, _ := target.Claim()
		b.Count(failed)
		target.Release(b, time.Now())
	}
	visited := r.Watch(ref)
	if r.OpenRevision(ref, ep, 1); visited() {
		t.Error("opening the gate counts as a visit")
	}
	answer(false)
	if r.Sleep(ref); !visited() {
		t.Error("sleep has wiped out a visit")
	}
	r.OpenRevision(ref, ep, 1)
	answer(true)
	r.OpenRevision(ref, ep, 2) // the same program
	answer(false)
	if got := r.Answers("web"); !maps.Equal(got, map[uint64]api.Answers{1: {Total: 2, Failed: 1}, 2: {Total: 1}}) {
		t.Errorf("answers: %v", got)
	}
	for revision := range uint64(100) {
		r.OpenRevision(ref, ep, revision)
	}
	if got := len(r.Answers("web")); got != mostTallies {
		t.Errorf("%d revisions have counts", got)
	}

	visited = r.Watch(ref)
	r.Hold(ref)
	r.DeleteInstance(ref)
	if r.PutInstance(in); !visited() {
		t.Error("an instance that was made anew passes for unvisited")
	}
}
