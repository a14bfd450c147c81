package rollout_test

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"pgregory.net/rapid"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/rollout"
	"github.com/tenement-fleet/tenement/consensus/state"
)

const trial = 10 * time.Second

var nodes = []string{"n1", "n2", "n3"}

// world is the real state, a leader that plans rollouts in it, and servers that do as they are told.
// The bundle of a version has that version as its digest. A version that begins with bad fails, and
// one that ends with -ID fails for that instance.
type world struct {
	t      rapid.TB
	s      *state.Store
	now    time.Time
	facts  rollout.Facts
	steps  []string        // what the leader did
	hangs  map[string]bool // ids of instances whose server reports nothing
	noRoom bool            // new instances find no server
	placed int
}

// newWorld returns the service app at v1. Instances have data, members of fleets have none.
func newWorld(t rapid.TB, instances ...api.Instance) *world {
	w := &world{t: t, s: state.New(), now: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC), hangs: map[string]bool{}}
	w.facts.Servers = map[string]rollout.Server{}
	for _, id := range nodes {
		w.do(state.Command{DescribeNode: &state.DescribeNode{Node: api.Node{ID: id, Name: id, StateVersion: state.StateVersion}}})
		w.facts.Servers[id] = rollout.Server{Fetched: true}
	}
	w.put(func(*api.Service) {})
	w.deploy("v1")
	w.roll()
	for _, i := range instances {
		w.add(i)
	}
	w.serve()
	w.steps = nil
	return w
}

func running(n int) (out []api.Instance) {
	for i := range n {
		out = append(out, api.Instance{ID: fmt.Sprintf("%02d", i)})
	}
	return out
}

func sleeping(ids ...string) (out []api.Instance) {
	for _, id := range ids {
		out = append(out, api.Instance{ID: id, Desired: api.DesiredAsleep})
	}
	return out
}

func ref(id string) api.Ref { return api.Ref{Service: "app", ID: id} }

func (w *world) try(c state.Command) state.Result {
	w.t.Helper()
	c.Time = w.now
	b, err := c.Encode()
	if err != nil {
		w.t.Fatal(err)
	}
	res, err := w.s.Apply(state.Entry(b))
	if err != nil {
		w.t.Fatal(err)
	}
	return res[0][0]
}

func (w *world) do(c state.Command) {
	w.t.Helper()
	if err := w.try(c).Err; err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) add(i api.Instance) {
	i.Service = "app"
	i.SetDefaults()
	w.do(state.Command{PutInstance: &state.PutInstance{Instance: i}})
}

func (w *world) scale(replicas int) {
	w.do(state.Command{PutFleet: &state.PutFleet{Fleet: api.Fleet{Service: "app", Name: "f", Replicas: replicas}}})
	w.serve()
}

func (w *world) put(edit func(*api.Service)) {
	s := cmp.Or(w.service(), &api.Service{Name: "app", Command: "run"}).Clone()
	s.SetDefaults()
	edit(s)
	w.do(state.Command{PutService: &state.PutService{Service: *s, Rollout: true}})
}

func (w *world) push(version string) string {
	w.do(state.Command{PutBundle: &state.PutBundle{Bundle: api.Bundle{Digest: version}}})
	return version
}

func (w *world) change(c api.ServiceChange) {
	w.do(state.Command{Deploy: &state.Deploy{Service: "app", Change: c}})
}

func (w *world) deploy(version string) { w.change(api.ServiceChange{Bundle: w.push(version)}) }

func (w *world) deployOne(id, version string) {
	w.do(state.Command{DeployOne: &state.DeployOne{Ref: ref(id), Bundle: w.push(version)}})
}

func steer(a api.RolloutAction) state.Command {
	return state.Command{Steer: &state.Steer{Service: "app", Action: a}}
}

func rollback() state.Command { return state.Command{Rollback: &state.Rollback{Service: "app"}} }

func (w *world) setNode(id string, status api.NodeStatus) {
	n, _ := w.s.View().Node(id)
	w.do(state.Command{NodeStatus: &state.NodeStatus{ID: id, Status: status, Since: n.StatusSince, At: w.now}})
}

func (w *world) instance(id string) *api.Instance {
	i, _ := w.s.View().Instance(ref(id))
	return i
}

func (w *world) place(id, node string) {
	w.do(state.Command{Place: &state.Place{Placements: []state.Placement{{Ref: ref(id), Node: node, Generation: w.instance(id).Generation + 1}}}})
}

func (w *world) report(id string, as api.State) {
	i := w.instance(id)
	svc, _ := w.s.View().ServiceOf(i)
	o := api.Observed{State: as, Healthy: as == api.StateRunning, Generation: i.Generation, ServiceRevision: svc.Revision, Desired: i.Desired, NoData: i.Fleet != ""}
	if as == api.StateFailed {
		o.Reason = "ended with exit code 1"
	}
	if i.Observed == nil || *i.Observed != o {
		w.do(state.Command{Report: &state.Report{Node: i.Node, Reports: []api.Report{{Ref: i.Ref(), Observed: o, DataHere: true}}}})
	}
}

func breaks(version, id string) bool {
	return strings.HasPrefix(version, "bad") || strings.HasSuffix(version, "-"+id)
}

// serve places new instances, and has every server that is up do what the state says.
func (w *world) serve() {
	for i := range w.s.View().Unplaced() {
		if !w.noRoom {
			w.place(i.ID, nodes[w.placed%len(nodes)])
			w.placed++
		}
	}
	v := w.s.View()
	for i := range v.Instances("") {
		svc, _ := v.ServiceOf(i)
		n, placed := v.Node(i.Node)
		switch was := cmp.Or(i.Observed, &api.Observed{}); {
		case !placed || !n.Reachable() || w.hangs[i.ID] || i.Desired == api.DesiredStopped:
		case i.State() == api.StateAsleep && i.ServiceRevision <= was.ServiceRevision:
		case breaks(svc.Bundle, i.ID):
			w.report(i.ID, api.StateFailed)
		default:
			w.report(i.ID, api.State(i.Desired))
		}
	}
}

func (w *world) plan() *state.Roll {
	if s := w.service(); s.Rollout != nil {
		return rollout.Plan(w.s.View(), s, w.now, w.facts)
	}
	return nil
}

// step writes the step that is due, if one is.
func (w *world) step() *state.Roll {
	step := w.plan()
	if step == nil {
		return nil
	}
	w.do(state.Command{Roll: step})
	switch {
	case step.Done:
		w.steps = append(w.steps, "done")
	case step.Undo:
		w.steps = append(w.steps, "undo")
	case len(step.Back) > 0:
		w.steps = append(w.steps, fmt.Sprint(step.State, " back ", step.Back))
	case len(step.Next) > 0:
		w.steps = append(w.steps, fmt.Sprint(step.Phase, " ", step.Next))
	case len(step.Spares) > 0:
		w.steps = append(w.steps, fmt.Sprint(step.Phase, " spares ", step.Spares))
	case len(step.Shift) > 0:
		w.steps = append(w.steps, fmt.Sprint("shift ", step.Shift))
	case len(step.Drain) > 0:
		w.steps = append(w.steps, fmt.Sprint("drain ", step.Drain))
	case !step.TrialSince.IsZero():
		w.steps = append(w.steps, "trial")
	}
	return step
}

// rollUntil lets leader, servers and time go on until stop says so, or until nothing is left to do.
// It returns how long that took.
func (w *world) rollUntil(stop func(*api.Rollout) bool) time.Duration {
	w.t.Helper()
	began := w.now
	for range 2000 {
		w.serve()
		r := w.service().Rollout
		switch {
		case r == nil || stop(r):
			return w.now.Sub(began)
		case w.step() != nil:
		case r.State != api.RolloutRolling:
			return w.now.Sub(began)
		default:
			w.now = w.now.Add(trial / 2)
		}
	}
	w.t.Fatalf("no end: %+v after %v", *w.service().Rollout, w.steps[max(0, len(w.steps)-20):])
	return 0
}

func (w *world) roll() time.Duration {
	w.t.Helper()
	return w.rollUntil(func(*api.Rollout) bool { return false })
}

func (w *world) rollToTrial(phase api.RolloutPhase) {
	w.t.Helper()
	w.rollUntil(func(r *api.Rollout) bool { return r.Phase == phase && !r.TrialSince.IsZero() })
	w.steps = nil
}

func (w *world) service() *api.Service {
	s, _ := w.s.View().Service("app")
	return s
}

// versions counts instances by the version that they are to run.
type versions map[string]int

func (w *world) wantRuns(want versions) {
	w.t.Helper()
	got, v := versions{}, w.s.View()
	for i := range v.Instances("") {
		s, _ := v.ServiceOf(i)
		got[s.Bundle]++
	}
	if !maps.Equal(got, want) {
		w.t.Errorf("instances run %v, want %v", got, want)
	}
	w.steps = nil
}

func (w *world) want(runs versions, steps string) {
	w.t.Helper()
	if got := strings.Join(w.steps, ", "); got != steps {
		w.t.Errorf("got steps  %s\nwant steps %s", got, steps)
	}
	w.wantRuns(runs)
}

// wantEntry checks the last entry of a kind in the history.
func (w *world) wantEntry(kind api.HistoryKind, text string) {
	w.t.Helper()
	h, _ := w.s.View().History("app")
	for _, e := range slices.Backward(h.Entries) {
		if e.Kind == kind && strings.Contains(e.Text, text) {
			return
		} else if e.Kind == kind {
			break
		}
	}
	w.t.Errorf("got %+v, want %s: %s", h.Entries, kind, text)
}
