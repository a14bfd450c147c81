package consensus

import (
	"context"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
)

// A leader that has not applied what its follower has gives no answer from its older state.
func TestLeaderBehindItsFollower(t *testing.T) {
	c := newTestCluster(t, 2)
	leader, follower := c.leader(), c.followers()[0]
	remove := &state.Command{DeleteService: &state.DeleteService{Name: "app"}}
	encoded, err := remove.Encode()
	if err != nil {
		t.Fatal(err)
	}
	leader.fsm.mu.Lock()
	put := make(chan error, 1)
	go func() {
		_, err := leader.PutService(t.Context(), service("app"), nil)
		put <- err
	}()
	c.await("the service at the follower", func() bool { _, ok := follower.View().Service("app"); return ok })

	for name, ask := range map[string]func(context.Context) api.Code{
		"view":  func(ctx context.Context) api.Code { _, err := leader.ConsistentView(ctx); return api.CodeOf(err) },
		"index": func(ctx context.Context) api.Code { _, err := leader.VerifiedIndex(ctx); return api.CodeOf(err) },
		"write": func(ctx context.Context) api.Code { _, err := leader.propose(ctx, remove); return api.CodeOf(err) },
		"forwarded write": func(ctx context.Context) api.Code {
			return leader.ApplyForwarded(ctx, follower.id(), []Forwarded{{Command: encoded}})[0].Error.Code
		},
	} {
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Millisecond) // it must run out
		if got := ask(ctx); got != api.CodeTimeout {
			t.Errorf("%s: got %q, want it to wait", name, got)
		}
		cancel()
	}
	leader.fsm.mu.Unlock()
	if _, err := follower.DeleteService(t.Context(), "app", nil); err != nil {
		t.Error(err)
	}
	if err := <-put; err != nil {
		t.Error(err)
	}
}
