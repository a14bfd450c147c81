package state

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

// The tests of package rollout cover these commands together with the planner.

func (d *driven) web() *api.Service {
	s, _ := d.View().Service("web")
	return s
}

func changeWeb(c api.ServiceChange) Command {
	return Command{Deploy: &Deploy{Service: "web", Change: c}}
}

func (d *driven) deployWeb(digest string) {
	d.t.Helper()
	d.must(Command{PutBundle: &PutBundle{Bundle: api.Bundle{Digest: digest}}})
	d.must(changeWeb(api.ServiceChange{Bundle: digest}))
}

func (d *driven) rollWeb(step Roll) {
	d.t.Helper()
	r := d.web().Rollout
	step.Service, step.Revision, step.Step = "web", r.Revision, r.Step
	d.must(Command{Roll: &step})
}

// buildWeb ends the one build that is awaited, as the end of its run does.
func (d *driven) buildWeb(built, failure string) {
	d.t.Helper()
	unbuilt := slices.Collect(d.View().Unbuilt())
	if len(unbuilt) != 1 {
		d.t.Fatalf("%d builds are awaited", len(unbuilt))
	}
	t := txn{data: d.View().data, at: d.View().Index() + 1}
	t.endBuild("web", unbuilt[0].Program(), built, failure)
	t.index = t.at
	d.publish(t.data, t.events)
}

func TestWritesKeepTheBundle(t *testing.T) {
	d := drive(t)
	d.must(putService(testService("web")))
	d.fails(changeWeb(api.ServiceChange{Bundle: "unknown"}), api.CodeInvalid)
	d.fails(putService(testService("web", func(s *api.Service) { s.Bundle = "unknown" })), api.CodeInvalid)
	d.deployWeb("v1")
	d.must(putService(testService("web")))
	d.must(Command{SyncFile: &SyncFile{Services: []api.Service{testService("web")}}})
	if got := d.web().Bundle; got != "v1" {
		t.Errorf("got bundle %q", got)
	}
	d.fails(changeWeb(api.ServiceChange{Service: ptr(testService("web"))}), api.CodeConflict)
	if d.must(changeWeb(api.ServiceChange{Bundle: api.BundleNone})); d.web().Bundle != "" {
		t.Errorf("got bundle %q", d.web().Bundle)
	}
}

func TestCleanupKeepsWhatARollbackNeeds(t *testing.T) {
	d := drive(t)
	d.must(putService(testService("web")))
	d.must(Command{PutBundle: &PutBundle{Bundle: api.Bundle{Digest: "own"}}})
	d.must(Command{DeployOne: &DeployOne{Ref: ref("web", "a"), Bundle: "own"}})
	d.must(putService(testService("web", func(s *api.Service) { s.Command = "other" })))
	for n := range 10 {
		d.must(changeWeb(api.ServiceChange{Env: map[string]string{"N": fmt.Sprint(n)}}))
		d.rollWeb(Roll{Done: true})
	}
	if !d.View().BundlesInUse()["own"] {
		t.Error("a revision in use is forgotten")
	}
	for n := range 10 {
		d.deployWeb(fmt.Sprint("good", n))
		d.rollWeb(Roll{Done: true})
	}
	for n := range 50 {
		d.deployWeb(fmt.Sprint("bad", n))
		d.rollWeb(Roll{Undo: true})
	}
	want := "bad45 bad46 bad47 bad48 bad49 good4 good5 good6 good7 good8 good9"
	if got := strings.Join(slices.Sorted(maps.Keys(d.View().BundlesInUse())), " "); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if h, _ := d.View().History("web"); len(h.Entries) != keepEntries || len(h.Revisions) != 11 {
		t.Errorf("got %d entries and %+v", len(h.Entries), h.Revisions)
	}
	d.fails(Command{Rollback: &Rollback{Service: "web", Revision: 1}}, api.CodeNotFound)

	again := Command{Rollback: &Rollback{Service: "web", Key: "once"}}
	first := d.must(again).(*api.Service)
	d.rollWeb(Roll{Done: true})
	if second := d.must(again).(*api.Service); d.web().Bundle != "good8" || second.Rollout.Revision != first.Rollout.Revision {
		t.Errorf("a repeated rollback led to %s, and answered %+v", d.web().Bundle, second.Rollout)
	}
}

func TestSetVariablesOutlastTheFile(t *testing.T) {
	type env = map[string]string
	for name, declare := range map[string]func(api.Service) Command{
		"a server's": func(s api.Service) Command { return Command{SyncFile: &SyncFile{Services: []api.Service{s}}} },
		"a bundle's": func(s api.Service) Command { return changeWeb(api.ServiceChange{Service: &s}) },
	} {
		d := drive(t)
		file := func(declared, want env) {
			t.Helper()
			if d.must(declare(testService("web", func(s *api.Service) { s.Env = declared }))); !maps.Equal(d.web().Env, want) {
				t.Errorf("%s file with %v: got %v, want %v", name, declared, d.web().Env, want)
			}
		}
		first := env{"A": "1", "B": "1", "C": "1"}
		file(first, first)
		d.must(changeWeb(api.ServiceChange{Env: env{"A": "2", "KEY": "sesame"}, SecretEnv: []string{"KEY"}, Unset: []string{"B"}}))
		before := d.View()
		if file(first, env{"A": "2", "C": "1", "KEY": "sesame"}); d.View() != before {
			t.Errorf("%s unchanged file has changed the state", name)
		}
		file(env{"A": "3", "B": "3"}, env{"A": "3", "B": "3", "KEY": "sesame"})
		h, _ := d.View().History("web")
		if told := fmt.Sprint(h.Entries, d.web().Redacted().Env); strings.Contains(told, "sesame") || !strings.Contains(told, "env A B KEY") {
			t.Errorf("got %s", told)
		}
	}
}

// A file's revision that fails halts, and a reload tries again. A restart does not resume a deploy.
func TestFileAndHaltedRollouts(t *testing.T) {
	d := drive(t)
	file := func(command string) {
		s := testService("web", func(s *api.Service) { s.Command = command })
		d.must(Command{SyncFile: &SyncFile{Services: []api.Service{s}, Instances: []api.Ref{ref("web", "a")}, Rollout: true}})
	}
	want := func(state api.RolloutState) {
		t.Helper()
		if r := d.web().Rollout; r == nil || r.State != state {
			t.Fatalf("got %v, want %s", r, state)
		}
	}
	file("one")
	file("two")
	d.rollWeb(Roll{Undo: true})
	want(api.RolloutHalted)
	file("two")
	want(api.RolloutRolling)
	d.deployWeb("v1")
	d.rollWeb(Roll{State: api.RolloutHalted})
	file("two")
	want(api.RolloutHalted)
}

func TestRevisionsWaitForTheirBuild(t *testing.T) {
	d := drive(t)
	d.must(putService(testService("web", func(s *api.Service) { s.Build = "make" })))
	d.deployWeb("v1")
	d.buildWeb("out1", "")
	d.rollWeb(Roll{Done: true})
	d.deployWeb("v2")
	d.buildWeb("", "exit code 2")
	d.must(changeWeb(api.ServiceChange{Env: map[string]string{"A": "1"}}))
	if s := d.web(); s.RunBundle() != "out1" || s.Rollout.Phase != api.PhaseFetch {
		t.Fatalf("a new variable does not use the last good build: %+v", s)
	}

	one := Command{DeployOne: &DeployOne{Ref: ref("web", "a"), Bundle: "v2"}}
	if d.must(one); d.View().InstanceCount("web") != 0 {
		t.Error("an instance is there before its build")
	}
	d.buildWeb("out2", "")
	d.must(one)
	i, _ := d.View().Instance(ref("web", "a"))
	if s, _ := d.View().ServiceOf(i); s.RunBundle() != "out2" || i.EffectiveWeight() != 0 {
		t.Errorf("%+v runs %+v", i, s)
	}
}

// goldenDeploys has every command and step of a rollout.
func goldenDeploys(d *driven) {
	steer := func(a api.RolloutAction) { d.must(Command{Steer: &Steer{Service: "web", Action: a, Key: string(a)}}) }
	d.must(putFleet("web", "many", 1))
	d.deployWeb("v1")
	d.rollWeb(Roll{State: api.RolloutRolling, Phase: api.PhaseOne, Next: []string{"a"}})
	steer(api.ActionPause)
	steer(api.ActionResume)
	steer(api.ActionPromote)
	d.rollWeb(Roll{Done: true})
	d.deployWeb("v2")
	d.rollWeb(Roll{Undo: true, Reason: "it failed"})
	d.must(Command{DeployOne: &DeployOne{Ref: ref("web", "own"), Bundle: "v2"}})
	d.must(Command{Rollback: &Rollback{Service: "web"}})
	steer(api.ActionAbort)
	d.must(changeWeb(api.ServiceChange{Env: map[string]string{"KEY": "k"}, SecretEnv: []string{"KEY"}, Lazy: true}))
	d.rollWeb(Roll{State: api.RolloutRolling, Phase: api.PhaseOne, Spares: []Spare{{"many", 0}}, Shift: []string{"many-new0"}, TrialSince: at(90)})
}
