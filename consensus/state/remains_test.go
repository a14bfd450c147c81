package state

import (
	"bytes"
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"pgregory.net/rapid"
)

// fresh has a new instance start without data.
func fresh(i *api.Instance) { i.DataNode = api.DataNone }

// checkHeir makes sure that a new instance has what the last one of its name has left, and is
// taken for that one by nobody.
func checkHeir(t *rapid.T, c *Command, before, after *View, i *api.Instance) {
	want := ""
	var ending *api.Previous
	s, _ := after.Service(i.Service)
	left, ok := before.Remains(i.Ref())
	if ok && s.Persist() {
		want = left.Node
	}
	if c.PutInstance != nil && c.PutInstance.Instance.DataNode == api.DataNone {
		want = api.DataNone
	}
	if ok && s.Disconnect() == api.DisconnectStop && left.Ending != nil && left.Ending.Node != want {
		ending = left.Ending
	}
	if i.DataNode != want || !reflect.DeepEqual(i.Ending, ending) || (i.Generation == after.Index()) != (want != "" || ending != nil) {
		t.Fatalf("%+v: %s has data on %q, want %q, and waits for %+v, want %+v: %+v", c, i.Ref(), i.DataNode, want, i.Ending, ending, i)
	}
}

// checkRemains makes sure that no data are forgotten unless somebody says so.
func checkRemains(t *rapid.T, c *Command, before, after *View) {
	for i := range before.Instances("") {
		s, _ := before.Service(i.Service)
		if _, lives := after.Instance(i.Ref()); lives || !c.Remember {
			continue
		}
		if left, ok := after.Remains(i.Ref()); i.Node != "" && s.Disconnect() == api.DisconnectStop && (!ok || left.Ending == nil) {
			t.Fatalf("%+v: a program of %s may still run, and nobody knows where: %+v", c, i.Ref(), left)
		}
		if !i.HasData(s) || i.DataAt() == "" {
			continue
		}
		if left, ok := after.Remains(i.Ref()); !ok || left.Node != i.DataAt() {
			t.Fatalf("%+v: %s had data on %q; what is left: %+v", c, i.Ref(), i.DataAt(), left)
		}
	}
	for left := range before.remains.all() {
		_, lives := after.Instance(left.Ref())
		if _, ok := after.Remains(left.Ref()); ok == lives || !ok && !lives && c.ForgetData == nil {
			t.Fatalf("%+v: %+v is remembered: %t; an instance has that name: %t", c, left, ok, lives)
		}
	}
}

// TestNothingRemainsNowhere: what an instance has left is somewhere, or a snapshot could not be read.
func TestNothingRemainsNowhere(t *testing.T) {
	d := drive(t)
	d.must(describe("n1"))
	d.must(putService(testService("app")))
	d.must(putInstance(testInstance("app", "a")))
	d.must(place(Placement{Ref: ref("app", "a"), Node: "n1", Generation: 1}))
	d.must(report("n1", seen(ref("app", "a"), 1, api.StateRunning)))
	d.must(Command{NodeStatus: &NodeStatus{ID: "n1", Status: api.NodeDown, At: at(9)}})
	d.must(Command{DeleteNode: &DeleteNode{ID: "n1"}})
	d.must(Command{DeleteInstance: &DeleteInstance{Ref: ref("app", "a")}, Remember: true})
	if err := New().Restore(bytes.NewReader(snapshotOf(t, d.View()))); err != nil {
		t.Error(err)
	}
}

// TestRemainsAreBounded: the oldest are forgotten first.
func TestRemainsAreBounded(t *testing.T) {
	d := drive(t)
	d.must(describe("n1"))
	d.must(putService(testService("app", func(s *api.Service) { s.MaxInstances = 2 * maxRemains })))
	fleet := func(name string, replicas int) {
		t.Helper()
		d.must(putFleet("app", name, replicas))
		var placements []Placement
		var reports []api.Report
		for n := range replicas {
			r := ref("app", fmt.Sprint(name, "-", n))
			placements = append(placements, Placement{Ref: r, Node: "n1", Generation: 1})
			reports = append(reports, seen(r, 1, api.StateRunning))
		}
		d.must(place(placements...))
		d.must(report("n1", reports...))
		d.must(Command{DeleteFleet: &DeleteFleet{Ref: ref("app", name)}, Remember: true})
	}
	fleet("old", 20)
	fleet("f", maxRemains-20)
	if got := d.View().remains.len; got != maxRemains {
		t.Fatalf("%d names are remembered, want %d", got, maxRemains)
	}
	fleet("new", 1)
	_, old := d.View().Remains(ref("app", "old-0"))
	_, young := d.View().Remains(ref("app", "new-0"))
	if got := d.View().remains.len; got != maxRemains*9/10+1 || old || !young {
		t.Errorf("%d names are remembered; the oldest: %t, the newest: %t", got, old, young)
	}
}

// TestEndingsGoBeforeData: where programs have ended long ago is forgotten before any data are.
func TestEndingsGoBeforeData(t *testing.T) {
	now := at(0)
	tx := txn{data: newData(), now: now}
	leave := func(id string, ago time.Duration, node string) {
		tx.remains = tx.remains.put(&Remains{
			Service: "app", ID: id, Node: node, RemovedAt: now.Add(-ago), Ending: &api.Previous{Node: "n1"},
		})
	}
	for n := range maxRemains / 10 {
		leave(fmt.Sprint("ended-", n), 2*endedWithin, "")
	}
	leave("data", 3*endedWithin, "n1")
	leave("ending", time.Minute, "")
	tx.forgetOldest()
	_, data := tx.remains.get(ref("app", "data"))
	_, ending := tx.remains.get(ref("app", "ending"))
	if tx.remains.len != 2 || !data || !ending {
		t.Errorf("%d names are remembered; data: %t, a program that is ending: %t", tx.remains.len, data, ending)
	}
}
