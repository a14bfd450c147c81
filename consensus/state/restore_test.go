package state

import (
	"bytes"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

// TestRestoreFollowsData: after a restore every name leads to its newest data, not to the copy
// that a move has left behind.
func TestRestoreFollowsData(t *testing.T) {
	d := drive(t)
	d.must(describe("n1"))
	d.must(describe("n2"))
	d.must(putService(testService("app")))
	run := func(id, node string, generation uint64) {
		d.must(putInstance(testInstance("app", id)))
		d.must(place(Placement{Ref: ref("app", id), Node: node, Generation: generation}))
		r := seen(ref("app", id), generation, api.StateRunning)
		r.DataHere = true
		d.must(report(node, r))
	}
	run("moved", "n1", 1)
	run("removed", "n1", 1)
	saved := d.View()
	run("moved", "n2", 2)
	run("removed", "n2", 2)
	run("later", "n2", 1)
	d.must(Command{DeleteInstance: &DeleteInstance{Ref: ref("app", "removed")}, Remember: true})

	v, err := saved.Over(d.View(), 1000, at(99))
	if err == nil {
		err = d.Restore(bytes.NewReader(snapshotOf(t, v)))
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, ok := d.View().Instance(ref("app", "later")); ok {
		t.Error("an instance that the snapshot lacks still exists")
	}
	d.must(putInstance(testInstance("app", "later")))
	for _, id := range []string{"moved", "removed", "later"} {
		if i, ok := d.View().Instance(ref("app", id)); !ok || i.DataAt() != "n2" || i.Generation < 2 {
			t.Errorf("%s: got %+v, want its data on n2", id, i)
		}
	}
}
