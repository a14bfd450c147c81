package state

import (
	"bytes"
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

func withReplica(s *api.Service) { s.StorageReplicas = 1 }

// replicated returns an instance that sleeps on n1 and has a replica on n2.
func replicated(t *testing.T) mover {
	m := newMover(t, withReplica)
	m.place("n1", false)
	m.report(api.StateAsleep, false)
	m.must(m.picture("first"))
	return m
}

func (m mover) picture(name string) Command {
	i := m.instance()
	r := api.Replica{Service: i.Service, ID: i.ID, Picture: name, Nodes: []string{"n2"}}
	if have, ok := m.View().Replica(i.Ref()); ok {
		r.Revision = have.Revision
	}
	return Command{ReportReplicas: &ReportReplicas{Node: i.Node, Reports: []ReplicaReport{{Replica: r, Generation: i.Generation, CreatedAt: i.CreatedAt}}}}
}

func TestReplicaFollowsTheData(t *testing.T) {
	a := ref("app", "a")
	for name, c := range map[string]struct {
		change func(mover)
		at     string
	}{
		"a newer picture":      {func(m mover) { m.must(m.picture("second")) }, "n2"},
		"a move under way":     {func(m mover) { m.place("n3", false) }, "n2"},
		"a finished move":      {func(m mover) { m.place("n3", false); m.report(api.StateAsleep, true) }, "n2"},
		"a move to the holder": {func(m mover) { m.place("n2", false); m.report(api.StateAsleep, true) }, ""},
		"an adoption": {func(m mover) {
			m.must(Command{Adopt: &Adopt{Ref: a, Node: "n3"}})
			m.report(api.StateAsleep, true)
		}, ""},
		"a fresh instance": {func(m mover) {
			m.must(Command{DeleteInstance: &DeleteInstance{Ref: a}})
			m.must(putInstance(testInstance("app", "a", fresh)))
			m.place("n1", false)
			m.report(api.StateAsleep, true)
		}, ""},
		"off and on": {func(m mover) {
			m.must(putService(testService("app")))
			m.must(putService(testService("app", withReplica)))
		}, ""},
		"damage": {func(m mover) {
			c := m.picture("first")
			c.ReportReplicas.Node, c.ReportReplicas.Reports[0].Damaged = "n2", true
			m.must(c)
		}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			m := replicated(t)
			late := m.picture("late")
			c.change(m)
			if m.must(late) != 0 {
				t.Error("a late report took effect")
			}
			if got := m.View().ReplicaAt(m.instance()); got != c.at {
				t.Errorf("got a replica at %q, want %q", got, c.at)
			}
		})
	}
}

func TestRestoredStateKeepsThePresentReplicas(t *testing.T) {
	m, saved := replicated(t), New()
	if err := saved.Restore(bytes.NewReader(snapshotOf(t, m.View()))); err != nil || saved.View().Hash() != m.View().Hash() {
		t.Fatalf("the snapshot differs: %v", err)
	}
	for _, id := range []string{"n1", "n2", "n3"} {
		m.must(describing(StateVersion)(id))
	}
	m.must(m.picture("second"))
	v, err := saved.View().Over(m.View(), 100, at(100))
	if err != nil {
		t.Fatal(err)
	}
	if r, ok := v.Replica(ref("app", "a")); !ok || r.Picture != "second" {
		t.Errorf("got %+v", r)
	}
}

// goldenScriptReplicas leaves one instance behind for each kind of report.
func goldenScriptReplicas(d *driven) {
	for _, id := range []string{"n1", "n2", "n3"} {
		d.must(describing(5)(id))
	}
	d.must(putService(testService("app", func(s *api.Service) { s.StorageReplicas, s.StorageReplicateEvery = 2, api.Seconds(60) })))
	say := func(node, id string, change func(*ReplicaReport)) {
		i, _ := d.View().Instance(ref("app", id))
		r := ReplicaReport{Replica: api.Replica{Service: "app", ID: id}, Generation: i.Generation, CreatedAt: i.CreatedAt}
		if have, ok := d.View().Replica(i.Ref()); ok {
			r.Replica.Revision = have.Revision
		}
		change(&r)
		d.must(Command{ReportReplicas: &ReportReplicas{Node: node, Reports: []ReplicaReport{r}}})
	}
	for _, id := range []string{"late", "damaged", "lost", "adopted"} {
		d.must(putInstance(testInstance("app", id)))
		d.must(place(Placement{Ref: ref("app", id), Node: "n1", Generation: 1}))
		d.must(report("n1", seen(ref("app", id), 1, api.StateAsleep)))
		say("n1", id, func(r *ReplicaReport) {
			r.Replica.Picture, r.Replica.TakenAt, r.Replica.Nodes = id, at(10), []string{"n2", "n3"}
		})
	}
	say("n1", "late", func(r *ReplicaReport) { r.Replica.Revision = 0 })
	say("n2", "damaged", func(r *ReplicaReport) { r.Damaged = true })
	say("n1", "lost", func(r *ReplicaReport) { r.Replica.Overdue = true })
	d.must(place(Placement{Ref: ref("app", "lost"), Node: "n2", Generation: 2}))
	say("n2", "lost", func(r *ReplicaReport) {
		r.Replica.Failover = &api.Failover{At: at(90), From: "one", TakenAt: at(10), Overdue: true}
	})
	d.must(Command{Adopt: &Adopt{Ref: ref("app", "adopted"), Node: "n3"}})
}

func TestWaitsForNamesTheReplica(t *testing.T) {
	m := replicated(t)
	for _, c := range [][2]string{{"n1", "it goes on from its replica"}, {"n2", "n2, which has its replica"}} {
		m.must(Command{NodeStatus: &NodeStatus{ID: c[0], Status: api.NodeDown, At: at(50), Deadline: at(52)}})
		owner, _ := m.View().Node("n1")
		if got := m.View().WaitsFor(m.instance(), owner); !strings.Contains(got, c[1]) {
			t.Errorf("with %s down: %s", c[0], got)
		}
	}
}
