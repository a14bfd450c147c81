package leader

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
)

// fakeServers has every bundle but "lost". Like a real store, it tries that one again and again.
type fakeServers struct {
	mu      sync.Mutex
	fetches int
	program uint64
	answers api.Answers
}

func (s *fakeServers) Fetch(_ context.Context, _, bundle string) (bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.fetches++; bundle == "lost" && s.fetches%2 == 0 {
		return false, errors.New("nobody has it")
	}
	return bundle != "lost", nil
}

func (s *fakeServers) Answers(context.Context, string, string) (map[uint64]api.Answers, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return map[uint64]api.Answers{s.program: s.answers}, nil
}

// rolling is a leader with the healthy instances a and b, in false time.
type rolling struct {
	*fakeCluster
	servers fakeServers
	ahead   atomic.Int64 // of the leader's clock
}

func testRolling(t *testing.T, test func(*testing.T, *rolling)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rolling{fakeCluster: newFake(t)}
		r.put("a")
		r.put("b")
		r.lead(true)
		now := func() time.Time { return time.Now().Add(time.Duration(r.ahead.Load())) }
		go Run(t.Context(), Config{Cluster: r.fakeCluster, Servers: &r.servers, Now: now, Logger: slog.New(slog.DiscardHandler)})
		r.pass(time.Second)
		test(t, r)
	})
}

// pass lets time pass, in which the instances work with whatever they are to run.
func (r *rolling) pass(d time.Duration) *api.Service {
	for range d / time.Second {
		synctest.Wait()
		for i := range r.View().Instances("app") {
			s, _ := r.View().ServiceOf(i)
			o := api.Observed{State: api.StateRunning, Healthy: true, Generation: i.Generation, ServiceRevision: s.Revision}
			r.do(state.Command{Report: &state.Report{Node: i.Node, Reports: []api.Report{{Ref: i.Ref(), Observed: o}}}})
		}
		time.Sleep(time.Second)
	}
	synctest.Wait()
	s, _ := r.View().Service("app")
	return s
}

func (r *rolling) deploy(bundle string) {
	r.do(state.Command{PutBundle: &state.PutBundle{Bundle: api.Bundle{Digest: bundle}}})
	r.do(state.Command{Deploy: &state.Deploy{Service: "app", Change: api.ServiceChange{Bundle: bundle}}})
}

func TestFetchOnceAServer(t *testing.T) {
	testRolling(t, func(t *testing.T, r *rolling) {
		r.deploy("v1")
		if s := r.pass(25 * time.Second); s.Bundle != "v1" || s.Rollout != nil || r.servers.fetches != 1 {
			t.Errorf("got %+v after %d fetches", s, r.servers.fetches)
		}
		r.deploy("lost")
		if s := r.pass(20 * time.Second); s.Bundle != "v1" {
			t.Errorf("a bundle that can't be fetched has not gone back: %v", s.Rollout)
		}
	})
}

// Nobody has watched the instance while there was no leader.
func TestNewLeaderRepeatsTheTrial(t *testing.T) {
	testRolling(t, func(t *testing.T, r *rolling) {
		r.deploy("v1")
		r.pass(5 * time.Second)
		r.lead(false)
		r.pass(10 * time.Minute)
		r.lead(true)
		if s := r.pass(9 * time.Second); s.Rollout == nil || s.Rollout.Phase != api.PhaseOne {
			t.Errorf("got %v", s.Rollout)
		}
		if s := r.pass(15 * time.Second); s.Bundle != "v1" || s.Rollout != nil {
			t.Errorf("got %+v", s)
		}
	})
}

// A jump neither ends a step or a trial, nor prolongs them.
func TestLeadersClockJumps(t *testing.T) {
	for _, jump := range []time.Duration{time.Hour, -time.Hour} {
		for _, after := range []time.Duration{0, 3 * time.Second} { // while the first instance starts; in its trial
			testRolling(t, func(t *testing.T, r *rolling) {
				r.deploy("v1")
				r.pass(after)
				r.ahead.Store(int64(jump))
				time.Sleep(time.Second)
				if s := r.pass(time.Second); s.Rollout == nil || s.Rollout.Phase != api.PhaseOne {
					t.Errorf("%s after %s: got %v", jump, after, s.Rollout)
				}
				if s := r.pass(25 * time.Second); s.Bundle != "v1" || s.Rollout != nil {
					t.Errorf("%s after %s: ends with bundle %q and %v", jump, after, s.Bundle, s.Rollout)
				}
			})
		}
	}
}

func TestGuardForgetsAnEarlierAttempt(t *testing.T) {
	testRolling(t, func(t *testing.T, r *rolling) {
		s := *r.pass(0)
		s.Command = "other"
		file := state.Command{SyncFile: &state.SyncFile{Services: []api.Service{s}, Rollout: true}}
		r.do(file)
		program := r.pass(time.Second).Program()
		r.servers.mu.Lock()
		r.servers.program, r.servers.answers = program, api.Answers{Total: 50, Failed: 3}
		r.servers.mu.Unlock()
		if s := r.pass(2 * time.Second); s.Halted() == "" {
			t.Fatalf("got %v", s.Rollout)
		}
		r.do(file)
		if s := r.pass(25 * time.Second); s.Rollout != nil {
			t.Errorf("got %v", s.Rollout)
		}
	})
}
