package replicas

import (
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
)

func TestAnEmptyMountPointKeepsTheReplica(t *testing.T) {
	withPair(t, func(t *testing.T, p *pair) {
		synctest.Wait()
		must(t, p.data.Remove("file"))
		p.owner.Changed(tenant)
		time.Sleep(time.Second)
		expectProblem(t, p.owner, "missing data")
		if got, err := p.failOver(); got != "first" || err != nil {
			t.Errorf("the replica has %q, %v", got, err)
		}
	})
}

func TestWritesAfterTheReplicaAreNamed(t *testing.T) {
	for name, c := range map[string]struct {
		written time.Duration // after the replica
		end     func(*pair)
		want    string
	}{
		"unchanged": {-time.Second, func(*pair) {}, ""},
		"an hour":   {time.Second, func(*pair) { time.Sleep(lossShown) }, "stray writes"},
		"removed":   {time.Second, func(p *pair) { must(p.t, p.data.Remove("file")) }, "stray writes"},
	} {
		t.Run(name, func(t *testing.T) {
			withPair(t, func(t *testing.T, p *pair) {
				synctest.Wait()
				at := recordOf(p.state.View(), tenant).TakenAt.Add(c.written)
				must(t, p.data.Chtimes("file", at, at))
				must(t, p.data.Chtimes(".", at, at))
				p.failsOverTo("first", "")
				p.state.do(state.Command{Report: &state.Report{Node: "holder", Reports: []api.Report{
					{Ref: tenant, Observed: api.Observed{State: api.StateAsleep, Generation: 2}, DataHere: true},
				}}})
				time.Sleep(5 * time.Second)
				expectProblem(t, p.owner, c.want)
				c.end(p)
				time.Sleep(5 * time.Second)
				expectProblem(t, p.owner, "")
			})
		})
	}
}

func TestABadReplicaIsNotCurrent(t *testing.T) {
	withPair(t, func(t *testing.T, p *pair) {
		must(t, os.RemoveAll(p.cfg.Dir))
		if _, err := p.failOver(); err == nil {
			t.Fatal("restored from nothing")
		}
		var u api.Storage
		if p.AddTo(&u, tenant); !u.ReplicaBad {
			t.Errorf("got %+v", u)
		}
		registry := prometheus.NewRegistry()
		must(t, registry.Register(p.Keeper))
		all, err := registry.Gather()
		must(t, err)
		if last := all[len(all)-1]; last.GetName() != "tenement_replicas_lacking" || last.Metric[0].GetGauge().GetValue() != 1 {
			t.Errorf("got %v", all)
		}
	})
}

func TestAFailureSaysWhenItIsTriedAgain(t *testing.T) {
	withPair(t, func(t *testing.T, p *pair) {
		p.full.Store(true)
		p.sleepWith("second")
		if all := p.owner.Problems(); len(all) != 1 || !strings.Contains(all[0].Reason, "tries again in about 1m0s") {
			t.Errorf("got %+v", all)
		}
	})
}

func TestSleepersWhoseDataCannotArriveShareALine(t *testing.T) {
	s := placed(t)
	k := New(Config{Dir: t.TempDir(), State: s, Now: time.Now})
	s.do(state.Command{NodeBehind: &state.NodeBehind{ID: "owner", Reason: "its disk is full"}})
	if got, _ := k.stateProblems(s.View()); len(got) != 0 {
		t.Errorf("it can wake where its data are, got %+v", got)
	}
	s.do(state.Command{Place: &state.Place{Placements: []state.Placement{{Ref: tenant, Node: "holder", Generation: 2}}}})
	got, _ := k.stateProblems(s.View())
	if len(got) != 1 || got[0].About != "service app" || !strings.HasPrefix(got[0].Reason, "app:a waits for owner, which is behind") {
		t.Errorf("got %+v", got)
	}
}
