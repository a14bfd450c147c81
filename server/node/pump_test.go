package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus"
	"github.com/tenement-fleet/tenement/consensus/leader"
	"github.com/tenement-fleet/tenement/proxy/route"
	"github.com/tenement-fleet/tenement/server/peering"
)

// openConsensus returns replicated state with service app on a node that can run it.
func openConsensus(t *testing.T) *consensus.Node {
	t.Helper()
	n, err := consensus.Open(t.Context(), consensus.Config{
		Dir: tempDir(t), Reserve: -1, LowWater: -1, Fatal: func(err error) { t.Errorf("fatal: %v", err) },
		Node: api.Node{Name: "n", Isolations: []api.Isolation{api.IsolationNamespace}},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	})
	if _, err := n.PutService(t.Context(), &api.Service{Name: "app", Command: "true", MaxInstances: 20_000}, nil); err != nil {
		t.Fatal(err)
	}
	return n
}

// owned runs f until the test ends.
func owned(t *testing.T, f func(context.Context)) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { f(ctx) })
	t.Cleanup(func() { cancel(); wg.Wait() })
}

// told collects what the pump tells the agent.
type told struct {
	mu    sync.Mutex
	refs  map[api.Ref]int
	block chan struct{} // while set and open, telling waits
}

func (c *told) changed(ref api.Ref) {
	c.mu.Lock()
	c.refs[ref]++
	block := c.block
	c.mu.Unlock()
	if block != nil {
		<-block
	}
}

func (c *told) count(ref api.Ref) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.refs[ref]
}

func newRouter(t *testing.T) *route.Router {
	t.Helper()
	r, err := route.New(route.Config{Domain: "localhost", Now: time.Now})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestPump(t *testing.T) {
	n, r, c := openConsensus(t), newRouter(t), &told{refs: map[api.Ref]int{}}
	p := newPump(n, r, c.changed)
	p.reset()
	owned(t, p.run)
	in, err := n.PutInstance(t.Context(), &api.Instance{Service: "app", ID: "one"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	reached := func(index uint64) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := p.waitFor(ctx, index); err != nil {
			t.Fatal(err)
		}
	}
	reached(in.Revision)
	if m := r.Match("one.app.localhost", "/"); m.Kind != route.Direct || m.Target == nil || c.count(refOne) != 1 {
		t.Errorf("after a put: %+v, told %d times", m, c.count(refOne))
	}
	if _, err := n.PutService(t.Context(), &api.Service{Name: "app", Command: "false", MaxInstances: 20_000}, nil); err != nil {
		t.Fatal(err)
	}
	reached(n.Index())
	if c.count(refOne) != 2 {
		t.Errorf("after a change of its service: told %d times", c.count(refOne))
	}
	index, err := n.DeleteService(t.Context(), "app", nil)
	if err != nil {
		t.Fatal(err)
	}
	reached(index)
	if m := r.Match("one.app.localhost", "/"); m.Kind != route.Unknown || c.count(refOne) != 3 {
		t.Errorf("after its service is deleted: %v, told %d times", m.Kind, c.count(refOne))
	}
	ctx, cancel := context.WithCancelCause(t.Context())
	gone := errors.New("gone")
	cancel(gone)
	if err := p.waitFor(ctx, index+1000); !errors.Is(err, gone) {
		t.Errorf("wait for the future: %v", err)
	}
}

// TestPumpFallsBehind: more happens than the state remembers, while the pump is held up.
// Nothing is lost: neither what came nor what went.
func TestPumpFallsBehind(t *testing.T) {
	n, r, c := openConsensus(t), newRouter(t), &told{refs: map[api.Ref]int{}}
	put := func(id string) {
		t.Helper()
		if _, err := n.PutInstance(t.Context(), &api.Instance{Service: "app", ID: id}, nil); err != nil {
			t.Fatal(err)
		}
	}
	put("goes")
	p := newPump(n, r, c.changed)
	p.reset()
	open := make(chan struct{})
	c.block = open
	owned(t, p.run)
	put("holds-up") // the pump stands still with the first word of it
	put("goes-too")
	for _, id := range []string{"goes", "goes-too"} {
		if _, err := n.DeleteInstance(t.Context(), api.Ref{Service: "app", ID: id}, nil, false); err != nil {
			t.Fatal(err)
		}
	}
	const many = 9000
	var refs []api.Ref
	for i := range many {
		refs = append(refs, api.Ref{Service: "app", ID: fmt.Sprint("i", i)})
	}
	if err := n.SyncFile(t.Context(), []*api.Service{{Name: "app", Command: "true", MaxInstances: 20_000}}, refs); err != nil {
		t.Fatal(err)
	}
	c.mu.Lock()
	c.block = nil
	c.mu.Unlock()
	close(open)
	if err := p.waitFor(t.Context(), n.Index()); err != nil {
		t.Fatal(err)
	}
	for _, ref := range append(refs, api.Ref{Service: "app", ID: "goes"}) {
		if c.count(ref) == 0 {
			t.Fatalf("%s: told nothing", ref)
		}
	}
	if m := r.Match("i8999.app.localhost", "/"); m.Kind != route.Direct || m.Target == nil {
		t.Errorf("the last one: %+v", m)
	}
	if m := r.Match("goes.app.localhost", "/"); m.Target != nil {
		t.Errorf("a deleted one: %+v", m)
	}
}

// TestPlaced: a request for an instance that was declared a moment ago waits until the
// leader has placed it.
func TestPlaced(t *testing.T) {
	n := openConsensus(t)
	p := newPump(n, newRouter(t), func(api.Ref) {})
	if _, _, err := peering.AwaitOwner(t.Context(), n, refOne); api.CodeOf(err) != api.CodeNotFound {
		t.Errorf("no instance: %v", err)
	}
	if _, err := n.PutInstance(t.Context(), &api.Instance{Service: "app", ID: "one"}, nil); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, _, err := peering.AwaitOwner(ctx, n, refOne); api.CodeOf(err) != api.CodeTimeout {
		t.Errorf("nobody places: %v", err)
	}
	owned(t, func(ctx context.Context) {
		leader.Run(ctx, leader.Config{Cluster: n, Logger: slog.New(slog.DiscardHandler)})
	})
	id, index, err := peering.AwaitOwner(t.Context(), n, refOne)
	if in, ok := n.View().Instance(refOne); err != nil || !ok || id != n.ID() || in.Node != id || index == 0 {
		t.Errorf("placed on %s at %d: %+v, %v", id, index, in, err)
	}
	if err := (requests{node: n, pump: p}).Create(ctx, api.Ref{Service: "app", ID: "two"}); err == nil {
		t.Error("created for a client that is gone")
	}
}

func TestImportTokens(t *testing.T) {
	n, dir, log := openConsensus(t), tempDir(t), &syncBuffer{}
	logger := slog.New(slog.NewTextHandler(log, nil))
	if err := importTokens(t.Context(), n, filepath.Join(dir, "missing"), logger); err != nil {
		t.Errorf("no directory: %v", err)
	}
	_, id, hash, err := api.NewSecret(strings.NewReader(strings.Repeat("x", 64)))
	if err != nil {
		t.Fatal(err)
	}
	good, err := json.Marshal(api.Token{ID: id, Role: api.RoleAdmin, SHA256: hash[:], CreatedAt: time.Now()})
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{"good.json": string(good), "bad.json": "{", "other.json": `{"id":"x"}`} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for range 2 {
		if err := importTokens(t.Context(), n, dir, logger); err != nil {
			t.Fatal(err)
		}
	}
	if _, ok := n.View().Token(id); !ok {
		t.Error("the token was not imported")
	}
	left, _ := filepath.Glob(filepath.Join(dir, "*"))
	if len(left) != 2 || !strings.Contains(log.String(), "bad.json") || !strings.Contains(log.String(), "other.json") {
		t.Errorf("left: %v; log: %s", left, log)
	}
}
