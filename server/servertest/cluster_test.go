package servertest_test

import (
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
	"github.com/tenement-fleet/tenement/runtime/driver"
	"github.com/tenement-fleet/tenement/runtime/fake"
	"github.com/tenement-fleet/tenement/server/servertest"
)

// Three nodes are one cluster: what is declared on one is known to all, runs on one, and
// is reached through each.
func TestThreeNodes(t *testing.T) {
	nodes := servertest.Cluster(t, 3, servertest.Config{Logger: testLogger(t)})
	svc := &api.Service{Name: "app", Command: "true", Isolation: api.IsolationProcess}
	if _, err := nodes[2].Client.PutService(t.Context(), svc, nil); err != nil {
		t.Fatal(err)
	}
	used := make(map[string]bool)
	for i := range 6 {
		in := &api.Instance{Service: "app", ID: fmt.Sprint("i", i)}
		got, err := nodes[i%3].Client.PutInstance(t.Context(), in, nil)
		if err != nil {
			t.Fatal(err)
		}
		// What was written there is read there.
		if _, err := nodes[i%3].Client.Instance(t.Context(), got.Ref()); err != nil {
			t.Errorf("read own write: %v", err)
		}
	}
	catchUp(t, nodes...)
	for i := range 6 {
		in := nodes[(i+1)%3].Wait(api.Ref{Service: "app", ID: fmt.Sprint("i", i)}, api.StateRunning)
		used[in.Node] = true
		for _, n := range nodes {
			n.Want(fmt.Sprintf("i%d.app.localhost", i), "/", "")
		}
	}
	if len(used) != 3 {
		t.Errorf("6 instances on %d of 3 nodes", len(used))
	}
	start := time.Now()
	for range 20 {
		if _, err := nodes[1].Client.SetWeight(t.Context(), api.Ref{Service: "app", ID: "i0"}, 1+int(time.Now().UnixNano()%99)); err != nil {
			t.Fatal(err)
		}
	}
	t.Logf("20 writes through a follower: %s", time.Since(start))
}

// TestDrainDuringWake drains a node while a request waits there for an instance to start:
// it is answered by the instance's next node.
func TestDrainDuringWake(t *testing.T) {
	first := servertest.Start(t, servertest.Config{
		TOML: app("", `"one"`), Logger: testLogger(t), Name: "n1",
		Machine: machine(t, func(driver.Spec) fake.Behaviour { return fake.Behaviour{} }), // is never ready
	})
	first.Wait(ref("one"), api.StateStarting)
	answer := make(chan int, 1)
	go func() {
		status, _, _ := first.Get("one.app.localhost", "/")
		answer <- status
	}()
	servertest.Start(t, servertest.Config{Name: "n2", Join: []*servertest.Node{first}})
	if _, err := first.Client.SetEligibility(t.Context(), first.ID, api.EligibilityDraining, nil); err != nil {
		t.Fatal(err)
	}
	if status := <-answer; status != http.StatusOK {
		t.Errorf("the request that waited got %d, want 200", status)
	}
}

// TestSleeperTakesItsDataAlong: an instance that sleeps moves from drain to drain, and what it
// has stored with it; nothing is left behind for good.
func TestSleeperTakesItsDataAlong(t *testing.T) {
	first := servertest.Start(t, servertest.Config{TOML: app("", `"one"`), Logger: testLogger(t), Name: "n1"})
	first.Wait(ref("one"), api.StateRunning)
	second := servertest.Start(t, servertest.Config{Name: "n2", Join: []*servertest.Node{first}})
	who := func(n *servertest.Node) string { return filepath.Join(n.DataDir, "app", "one", "who") }
	if err := os.WriteFile(who(first), []byte("one"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := first.Client.Stop(t.Context(), ref("one"), false); err != nil {
		t.Fatal(err)
	}
	for _, move := range [][2]*servertest.Node{{first, second}, {second, first}, {first, second}} {
		from, to := move[0], move[1]
		for n, e := range map[*servertest.Node]api.Eligibility{from: api.EligibilityDraining, to: api.EligibilityEligible} {
			if _, err := first.Client.SetEligibility(t.Context(), n.ID, e, nil); err != nil {
				t.Fatal(err)
			}
		}
		_, err := first.Client.WaitInstance(t.Context(), ref("one"), func(i *api.Instance) (bool, error) {
			return i.Node == to.ID && i.DataNode == "", nil
		})
		if err != nil {
			t.Fatal(err)
		}
		if b, err := os.ReadFile(who(to)); string(b) != "one" {
			t.Fatalf("moved to %s it has %q, %v", to.ID, b, err)
		}
	}
	if left, _ := filepath.Glob(filepath.Join(first.DataDir, "app", "*.*")); len(left) > 0 {
		t.Errorf("left: %v", left)
	}
}

// catchUp returns once the nodes have every write that any node has answered.
func catchUp(t *testing.T, nodes ...*servertest.Node) {
	t.Helper()
	for _, n := range nodes {
		_, err := n.Client.Services(client.Consistent(t.Context()))
		noError(t, err)
	}
}

func testLogger(t *testing.T) *slog.Logger {
	w := &logWriter{t: t}
	t.Cleanup(w.end)
	return slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{Level: slog.LevelInfo}))
}

// logWriter writes to a test's log until it ends: memberlist's answers to probes outlive
// its shutdown.
type logWriter struct {
	mu sync.Mutex
	t  *testing.T // nil once it has ended
}

func (w *logWriter) end() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.t = nil
}

func (w *logWriter) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.t != nil {
		w.t.Log(string(p[:len(p)-1]))
	}
	return len(p), nil
}
