package leader

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
)

// TestBehind: a node that answers and does not follow is given no instances, with the reason in
// the state, until it follows again. One bad answer is none.
func TestBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t)
		for _, id := range []string{"n1", "n2"} {
			f.do(state.Command{DescribeNode: &state.DescribeNode{Node: api.Node{ID: id, Name: id, StateVersion: state.StateVersion}}})
		}
		f.answer("n2", nil)
		var fails atomic.Int64
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() {
			defer close(done)
			Run(ctx, Config{Cluster: f, Prober: f, Logger: slog.New(slog.DiscardHandler), Follows: func(_ context.Context, node string) error {
				if node == "n2" && fails.Add(-1) >= 0 {
					return errors.New("large messages are lost")
				}
				return nil
			}})
		}()
		f.lead(true)
		behind := func() string { n, _ := f.View().Node("n2"); return n.Behind }
		fails.Store(minBehind - 1)
		time.Sleep(time.Minute)
		if got := behind(); got != "" {
			t.Errorf("after a moment: %q", got)
		}
		fails.Store(1000)
		between(t, "a node that does not follow", waitFor(t, func() bool { return behind() == "large messages are lost" }), 2*followEvery, 4*followEvery)
		f.put("a")
		f.put("b")
		synctest.Wait()
		for _, id := range []string{"a", "b"} {
			if i, _ := f.View().Instance(api.Ref{Service: "app", ID: id}); i.Node != "n1" {
				t.Errorf("%s is on %q", id, i.Node)
			}
		}
		fails.Store(0)
		between(t, "one that follows again", waitFor(t, func() bool { return behind() == "" }), 0, 2*followEvery)
		cancel()
		<-done
	})
}

// TestFollowersAroundTheLeader: the leader's own answer is noted while the others' arrive. The race
// detector checks that.
func TestFollowersAroundTheLeader(t *testing.T) {
	f := newFake(t)
	ids := []string{"a", "b", "c", "d", f.ID(), "z"}
	for _, id := range ids {
		f.do(state.Command{DescribeNode: &state.DescribeNode{Node: api.Node{ID: id, Name: id, StateVersion: state.StateVersion}}})
	}
	behind := errors.New("behind")
	cfg := Config{Cluster: f, Follows: func(context.Context, string) error { return behind }}
	got := followers(t.Context(), cfg, f.View())
	if len(got) != len(ids) || got[f.ID()] != nil || !errors.Is(got["a"], behind) {
		t.Errorf("got %v", got)
	}
}
