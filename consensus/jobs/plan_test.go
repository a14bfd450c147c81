package jobs

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/schedule"
	"github.com/tenement-fleet/tenement/consensus/state"
)

// world is a real state with two nodes, in false time.
type world struct {
	*state.Store
	t    *testing.T
	now  time.Time
	away map[string]time.Time
}

func newWorld(t *testing.T, per api.JobScope, instances int) *world {
	w := &world{Store: state.New(), t: t, now: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)}
	for _, id := range []string{"a", "b"} {
		w.do(state.Command{DescribeNode: &state.DescribeNode{Node: api.Node{ID: id, Name: id, StateVersion: state.StateVersion, Eligibility: api.EligibilityEligible}}})
	}
	w.put(api.Service{Jobs: map[string]api.Job{"report": {Command: "report", Schedule: "@hourly", Per: per}}})
	for n := range instances {
		w.do(state.Command{PutInstance: &state.PutInstance{Instance: api.Instance{Service: "app", ID: fmt.Sprint(n), Desired: api.DesiredAsleep}}})
	}
	w.do(state.Command{Place: &state.Place{Placements: schedule.Plan(w.View(), w.now, nil)}})
	w.pass(0)
	return w
}

func (w *world) try(c state.Command) state.Result {
	c.Time = w.now
	b, err := c.Encode()
	if err != nil {
		w.t.Fatal(err)
	}
	res, err := w.Apply(state.Entry(b))
	if err != nil {
		w.t.Fatal(err)
	}
	return res[0][0]
}

func (w *world) do(c state.Command) any {
	w.t.Helper()
	res := w.try(c)
	if res.Err != nil {
		w.t.Fatal(res.Err)
	}
	return res.Object
}

func (w *world) put(s api.Service) {
	s.Name, s.Command = "app", "serve"
	s.SetDefaults()
	w.do(state.Command{PutService: &state.PutService{Service: s, Rollout: s.Bundle != ""}})
}

// pass lets time pass and plans to the end. Each step is also made by a second leader with another
// clock, and goes through a snapshot. It returns the active runs.
func (w *world) pass(d time.Duration) []*api.Run {
	w.now = w.now.Add(d)
	for range 20 {
		v := w.View()
		w.away = stillAway(v, w.away, w.now)
		plan := Plan(v, w.now, w.away)
		if plan == nil {
			return slices.Collect(v.ActiveRuns())
		}
		w.do(state.Command{PlanRuns: plan})
		w.do(state.Command{PlanRuns: Plan(v, w.now.Add(1), w.away)})
		var saved bytes.Buffer
		_, _ = w.View().WriteTo(&saved)
		if err := w.Restore(&saved); err != nil {
			w.t.Fatal(err)
		}
	}
	w.t.Fatal("planning has no end")
	return nil
}

func (w *world) one(d time.Duration) *api.Run {
	w.t.Helper()
	active := w.pass(d)
	if len(active) != 1 {
		w.t.Fatalf("%d runs are active, want 1", len(active))
	}
	return active[0]
}

func (w *world) report(r *api.Run, states ...api.RunState) *api.Run {
	for _, s := range states {
		r = w.do(state.Command{ReportRun: &state.ReportRun{ID: r.ID, Node: r.Node, StartedAt: r.CreatedAt, EndedAt: w.now, State: s}}).(*api.Run)
	}
	return r
}

func (w *world) setStatus(node string, to api.NodeStatus) {
	n, _ := w.View().Node(node)
	w.do(state.Command{NodeStatus: &state.NodeStatus{ID: node, Since: n.StatusSince, At: w.now, Status: to}})
	w.pass(0)
}

func (w *world) wantState(r *api.Run, want api.RunState) *api.Run {
	w.t.Helper()
	if r, _ = w.View().Run(r.ID); r == nil || r.State != want {
		w.t.Fatalf("got %+v, want it %s", r, want)
	}
	return r
}

func TestEachTenantOnceAndHistoryBounded(t *testing.T) {
	const tenants = 700
	w := newWorld(t, api.PerInstance, tenants)
	for range 3 {
		active := w.pass(time.Hour)
		if len(active) != tenants {
			t.Fatalf("%d runs", len(active))
		}
		for _, r := range active {
			if i, _ := w.View().Instance(r.Ref()); r.Node != i.Node || r.Skipped != 0 {
				t.Fatalf("got %+v for an instance on %s", r, i.Node)
			}
			w.report(r, api.RunRunning, api.RunFailed)
		}
	}
	w.do(state.Command{DeleteInstance: &state.DeleteInstance{Ref: api.Ref{Service: "app", ID: "1"}}})
	if kept, failing := len(w.View().Runs(api.RunQuery{Limit: 9999})), w.View().Jobs("")[0].Failing; kept != 2*(tenants-1) || failing != tenants-1 {
		t.Errorf("%d runs are kept, %d instances fail", kept, failing)
	}
	w.put(api.Service{})
	if w.pass(0); len(w.View().Runs(api.RunQuery{}))+len(slices.Collect(w.View().JobClocks())) != 0 {
		t.Error("a removed job has left runs or its clock")
	}
}

func TestMissedAndOverlappingTimes(t *testing.T) {
	w := newWorld(t, api.PerService, 0)
	if len(w.pass(59*time.Minute)) != 0 {
		t.Fatal("a run before its time")
	}
	first := w.report(w.one(72*time.Hour), api.RunRunning)
	if r := w.one(time.Hour); r.ID != first.ID || r.Skipped != 1 {
		t.Errorf("got %+v, want the first run with one skipped time", r)
	}
	byHand := state.Command{StartRun: &state.StartRun{Request: api.RunRequest{ID: "x", Service: "app", Job: "report"}}}
	if err := w.try(byHand).Err; api.CodeOf(err) != api.CodeConflict {
		t.Errorf("a second run: %v", err)
	}
	again := w.do(state.Command{ReportRun: &state.ReportRun{ID: first.ID, Node: first.Node, StartedAt: w.now, State: api.RunRunning}})
	if !again.(*api.Run).StartedAt.Equal(first.StartedAt) {
		t.Error("a run was claimed twice")
	}
	w.report(first, api.RunFailed)
	w.do(byHand)
	w.report(w.one(0), api.RunRunning, api.RunPending, api.RunRunning, api.RunSucceeded)
	if w.do(byHand); len(w.pass(0)) != 0 || w.View().Jobs("app")[0].Problem() != nil {
		t.Error("a repeated request has started a run, or a success has left the problem")
	}
}

func TestDeadServers(t *testing.T) {
	w := newWorld(t, api.PerService, 0)
	r := w.report(w.one(time.Hour), api.RunRunning)
	w.setStatus(r.Node, api.NodeDown)
	w.one(LostAfter - time.Second)
	w.pass(time.Second)
	w.wantState(r, api.RunLost)
	w.wantState(w.report(r, api.RunSucceeded), api.RunSucceeded) // the node knew better

	next := w.one(time.Hour)
	w.setStatus(next.Node, api.NodeDown)
	w.pass(placeWithin)
	if why := w.wantState(next, api.RunFailed).Reason; !strings.Contains(why, "down (2 nodes)") {
		t.Errorf("reason %q", why)
	}
}

func TestJobWaitsForItsData(t *testing.T) {
	w := newWorld(t, api.PerInstance, 1)
	r := w.one(time.Hour)
	w.setStatus(r.Node, api.NodeDown)
	if waiting := w.one(48 * time.Hour); waiting.Node != "" || waiting.Reason == "" {
		t.Errorf("got %+v", waiting)
	}
	w.setStatus(r.Node, api.NodeUp)
	if back := w.one(0); back.ID != r.ID || back.Node != r.Node {
		t.Errorf("got %+v", back)
	}
}

func TestRestoreRepeatsNothing(t *testing.T) {
	w := newWorld(t, api.PerService, 0)
	before := w.View()
	r := w.one(time.Hour)
	during := w.View()
	w.report(r, api.RunRunning, api.RunSucceeded)
	for _, saved := range []*state.View{before, during} {
		for _, present := range []*state.View{w.View(), state.New().View()} {
			v, err := saved.Over(present, 99, w.now)
			if err != nil {
				t.Fatal(err)
			}
			if plan := Plan(v, w.now, nil); plan != nil && len(plan.Ticks[0].Runs) > 0 || v.Jobs("")[0].Active > 0 {
				t.Errorf("the job runs again: %+v", plan)
			}
		}
	}
}

func TestBuildIsReplacedRepeatedAndGivenUp(t *testing.T) {
	w := newWorld(t, api.PerService, 0)
	digest := "sha256:" + strings.Repeat("a", 64)
	w.do(state.Command{PutBundle: &state.PutBundle{Bundle: api.Bundle{Digest: digest, Manifest: digest}}})
	w.put(api.Service{Bundle: digest, Build: "make old"})
	old := w.report(w.one(0), api.RunRunning)
	w.put(api.Service{Bundle: digest, Build: "make new"})
	for last, n := "", 0; n < 3; n++ {
		r := w.report(w.one(time.Second), api.RunRunning)
		if r.Node == last || r.Revision == old.Revision {
			t.Fatalf("build %d: %+v", n, r)
		}
		last = r.Node
		w.setStatus(last, api.NodeDown)
		w.setStatus(last, api.NodeUp)
	}
	w.wantState(old, api.RunCanceled)
	if len(w.pass(0))+len(slices.Collect(w.View().Unbuilt())) != 0 {
		t.Error("the rollout still waits after three lost builds")
	}
}

func TestJobsStayWithTheirBundle(t *testing.T) {
	w := newWorld(t, api.PerInstance, 1)
	deploy := func(files, line string) {
		digest := "sha256:" + strings.Repeat(files, 64)
		w.do(state.Command{PutBundle: &state.PutBundle{Bundle: api.Bundle{Digest: digest, Manifest: digest}}})
		w.put(api.Service{Bundle: digest, Jobs: map[string]api.Job{"report": {Command: line}}})
	}
	end := func(done bool) {
		s, _ := w.View().Service("app")
		w.do(state.Command{Roll: &state.Roll{Service: "app", Revision: s.Rollout.Revision, Step: s.Rollout.Step, Done: done, Undo: !done}})
	}
	want := func(when, line string) {
		if got := Command(w.View(), &api.Run{Service: "app", Instance: "0", Job: "report"}); got != line {
			t.Errorf("%s the job is %q, want %q", when, got, line)
		}
	}
	deploy("a", "first")
	end(true)
	deploy("a", "old")
	want("with the same files", "old")
	deploy("b", "new")
	want("before the instance's turn", "old")
	end(false)
	want("after a failure", "old")
	deploy("b", "new")
	end(true)
	want("after the promotion", "new")
	w.do(state.Command{Rollback: &state.Rollback{Service: "app"}})
	end(true)
	want("after a rollback", "old")
}
