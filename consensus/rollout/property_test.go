package rollout_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/rollout"
	"github.com/tenement-fleet/tenement/consensus/state"
)

// Whatever users, servers and leaders do in whatever order, the invariants hold, every rollout ends,
// and a good deploy brings the service to one revision.
func TestRandomRollouts(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		all := running(rapid.IntRange(1, 12).Draw(t, "instances"))
		for n := range all[1:] {
			all[n+1].Desired = rapid.SampledFrom([]api.Desired{"", "", api.DesiredAsleep, api.DesiredStopped}).Draw(t, "desired")
		}
		w := &randomWorld{world: newWorld(t, all...), rapid: t}
		for range rapid.IntRange(1, 25).Draw(t, "events") {
			before := w.s.View()
			hash, planned := before.Hash(), w.plan()
			w.disturb()
			if planned != nil && rapid.Bool().Draw(t, "late step") {
				w.do(state.Command{Roll: planned})
			}
			w.check()
			for range rapid.IntRange(0, 8).Draw(t, "steps") {
				w.lead()
			}
			if before.Hash() != hash {
				t.Fatal("a view has changed")
			}
		}
		w.roll()
		w.check()
		for _, id := range nodes {
			w.setNode(id, api.NodeUp)
			w.facts.Servers[id] = rollout.Server{Fetched: true}
		}
		w.deploy("last")
		w.roll()
		w.check()
		w.wantRuns(versions{"last": w.s.View().InstanceCount("app")})
		if r := w.service().Rollout; r != nil {
			t.Fatalf("a good revision is not promoted: %+v", *r)
		}
	})
}

type randomWorld struct {
	*world
	rapid  *rapid.T
	forced bool // a user has promoted a revision
}

func (w *randomWorld) disturb() {
	t := w.rapid
	node := rapid.SampledFrom(nodes)
	switch rapid.IntRange(0, 13).Draw(t, "event") {
	case 0, 1, 2:
		version := rapid.SampledFrom([]string{"v2", "bad1", "v1", "v3", "bad2", "v4-02", "v5-f-1"}).Draw(t, "version")
		w.change(api.ServiceChange{Bundle: w.push(version), Lazy: rapid.Bool().Draw(t, "lazy")})
	case 3:
		w.change(api.ServiceChange{Env: map[string]string{"A": fmt.Sprint(rapid.IntRange(0, 2).Draw(t, "value"))}})
	case 4, 5:
		action := rapid.SampledFrom(api.RolloutActions()).Draw(t, "action")
		w.forced = w.try(steer(action)).Err == nil && action == api.ActionPromote || w.forced
	case 6:
		h, _ := w.s.View().History("app")
		c := rollback()
		c.Rollback.Revision = rapid.SampledFrom(append(h.Revisions, api.Revision{})).Draw(t, "to").Revision
		w.try(c)
	case 7:
		w.setNode(node.Draw(t, "node"), rapid.SampledFrom([]api.NodeStatus{api.NodeDown, api.NodeUp}).Draw(t, "status"))
	case 8:
		w.scale(rapid.IntRange(0, 4).Draw(t, "replicas"))
	case 9:
		w.put(func(s *api.Service) { s.IdleTimeout += api.Seconds(1) })
	case 10:
		w.deployOne(rapid.SampledFrom([]string{"01", "own"}).Draw(t, "id"), "single")
	case 11:
		w.facts.Servers[node.Draw(t, "node")] = rollout.Server{Fetched: rapid.Bool().Draw(t, "fetched"), Failure: "disk full"}
	case 12:
		w.try(state.Command{DeleteInstance: &state.DeleteInstance{Ref: ref("01")}})
		w.add(api.Instance{ID: "01"})
	default:
		w.replaceLeader()
	}
}

// replaceLeader goes on with a state that has been through a snapshot.
func (w *randomWorld) replaceLeader() {
	var snapshot bytes.Buffer
	if _, err := w.s.View().WriteTo(&snapshot); err != nil {
		w.t.Fatal(err)
	}
	next := state.New()
	if err := next.Restore(&snapshot); err != nil || next.View().Hash() != w.s.View().Hash() {
		w.t.Fatalf("the restored state differs: %v", err)
	}
	w.s = next
}

// lead takes one step, and lets servers and time go on or not.
func (w *randomWorld) lead() {
	was, v := w.service().Rollout, w.s.View()
	if step := w.step(); step != nil && len(step.Next)+len(step.Spares) > 0 {
		switch tenth := (v.InstanceCount("app") + 9) / 10; {
		case was.State != api.RolloutRolling || was.Phase == api.PhaseFetch:
			w.t.Fatalf("instances move in %+v", *was)
		case was.Restores == 0 && step.Phase != api.PhaseSleepers && step.Phase != api.PhaseFailing && len(step.Next) > tenth:
			w.t.Fatalf("more than a tenth move at once: %+v", step)
		case was.Restores == 0 && strings.HasPrefix(w.service().Bundle, "bad") && step.Phase != api.PhaseOne:
			w.t.Fatalf("a revision that never works has passed its canary: %+v", step)
		}
	}
	w.check()
	if rapid.IntRange(0, 3).Draw(w.rapid, "serve") < 3 {
		w.serve()
	}
	w.now = w.now.Add(rapid.SampledFrom([]time.Duration{trial, 0, trial, time.Hour}).Draw(w.rapid, "pause"))
}

func (w *randomWorld) check() {
	v, s := w.s.View(), w.service()
	h, _ := v.History("app")
	promoted, _ := v.ServiceOf(&api.Instance{Service: "app"})
	if strings.HasPrefix(promoted.Bundle, "bad") && !w.forced {
		w.t.Fatalf("a revision that never works is promoted: %+v", h.Entries)
	}
	if slices.ContainsFunc(h.Revisions, func(r api.Revision) bool { return r.Status == "" }) || len(h.Entries) > 100 {
		w.t.Fatalf("got %+v", h)
	}
	used := v.BundlesInUse()
	for i := range v.Instances("app") {
		its, _ := v.ServiceOf(i)
		switch told := i.ServiceRevision; {
		case s.Rollout == nil && (i.IsSpare() || told != 0 && !v.Single(i)):
			w.t.Fatalf("a rollout has left %+v", i)
		case told != 0 && its.Revision != told && told != s.Rollout.Revision:
			w.t.Fatalf("the revision of %+v is forgotten", i)
		case !used[its.Bundle] && its.Bundle != "" || its.IdleTimeout != s.IdleTimeout:
			w.t.Fatalf("%s runs %+v", i.Ref(), its)
		}
	}
}
