package servertest_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
	"github.com/tenement-fleet/tenement/runtime/driver"
	"github.com/tenement-fleet/tenement/runtime/fake"
	"github.com/tenement-fleet/tenement/server/servertest"
)

// machine returns a machine whose programs act as behave says, and is gone after the test.
func machine(t *testing.T, behave func(driver.Spec) fake.Behaviour) *fake.Machine {
	m := fake.NewMachine(behave)
	t.Cleanup(m.Close)
	return m
}

// gate makes the starts of programs wait until the test opens it.
type gate struct {
	started chan struct{} // gets a value for every start
	open    chan struct{}
}

func newGate() gate { return gate{started: make(chan struct{}, 100), open: make(chan struct{})} }

func (g gate) wait(driver.Spec) fake.Behaviour {
	g.started <- struct{}{}
	<-g.open
	return fake.Behaviour{Listen: "tcp"}
}

// statuses sends requests to hosts at once and counts the answers by status.
func statuses(t *testing.T, n *servertest.Node, hosts ...string) map[int]int {
	t.Helper()
	var mu sync.Mutex
	var wg sync.WaitGroup
	counts := map[int]int{}
	for _, host := range hosts {
		wg.Go(func() {
			status, _, err := n.Get(host, "/")
			if err != nil {
				t.Errorf("GET %s: %v", host, err)
			}
			mu.Lock()
			defer mu.Unlock()
			counts[status]++
		})
	}
	wg.Wait()
	return counts
}

func TestThousandRequestsOneSleeper(t *testing.T) {
	n := servertest.Start(t, servertest.Config{
		TOML: app("", ""),
		Machine: machine(t, func(driver.Spec) fake.Behaviour {
			return fake.Behaviour{Listen: "tcp", ReadyAfter: 200 * time.Millisecond}
		}),
	})
	n.Want("one.app.localhost", "/", "app:one")
	if _, err := n.Client.Stop(t.Context(), ref("one"), false); err != nil {
		t.Fatal(err)
	}
	hosts := make([]string, 1000)
	for i := range hosts {
		hosts[i] = "one.app.localhost"
	}
	if got := statuses(t, n, hosts...); got[http.StatusOK] != len(hosts) {
		t.Errorf("answers: %v, want 1000 times 200", got)
	}
	if starts := n.Machine.Count(fake.OpStart, ref("one")); starts != 2 {
		t.Errorf("%d starts, want the first and one wake", starts)
	}
}

// TestStopDuringWake stops an instance whose wake is under way: the request that waits is
// told so, nothing is left running, and the next request wakes it again.
func TestStopDuringWake(t *testing.T) {
	g := newGate()
	n := servertest.Start(t, servertest.Config{TOML: app("", ""), Machine: machine(t, g.wait)})
	answer := make(chan int, 1)
	go func() {
		status, _, _ := n.Get("one.app.localhost", "/")
		answer <- status
	}()
	<-g.started
	stopped := make(chan error, 1)
	go func() {
		_, err := n.Client.Stop(context.Background(), ref("one"), true)
		stopped <- err
	}()
	if status := <-answer; status != http.StatusServiceUnavailable {
		t.Errorf("the request that waited got %d, want 503", status)
	}
	close(g.open)
	if err := <-stopped; err != nil {
		t.Error(err)
	}
	n.Wait(ref("one"), api.StateStopped)
	if running := n.Machine.Running(ref("one")); len(running) > 0 {
		t.Errorf("still running: %v", running)
	}
	if _, err := n.Client.Stop(t.Context(), ref("one"), false); err != nil {
		t.Fatal(err)
	}
	n.Want("one.app.localhost", "/", "app:one")
}

// TestWakeDuringStop requests an instance that is about to end: it is started again when
// it has, and never runs twice.
func TestWakeDuringStop(t *testing.T) {
	var started atomic.Bool
	n := servertest.Start(t, servertest.Config{
		TOML: app("stop_timeout = 100", ""),
		Machine: machine(t, func(driver.Spec) fake.Behaviour {
			return fake.Behaviour{Listen: "tcp", Stubborn: !started.Swap(true)} // the test ends the first one
		}),
	})
	n.Want("one.app.localhost", "/", "app:one")
	ctx, cancel := context.WithCancel(t.Context())
	var stop sync.WaitGroup
	stop.Go(func() { _, _ = n.Client.Stop(ctx, ref("one"), false) }) // waits for a sleep that does not last
	n.Wait(ref("one"), api.StateStopping)
	answers := make(chan map[int]int, 1)
	go func() { answers <- statuses(t, n, "one.app.localhost", "one.app.localhost", "one.app.localhost") }()
	pollStore(t, "three held requests", func() bool {
		now, err := n.Client.Telemetry(t.Context())
		return err == nil && now.Metrics["tenement_proxy_held_requests"] == 3
	})
	if ended := n.Machine.Crash(ref("one"), driver.Exit{Known: true}); ended != 1 {
		t.Errorf("%d programs ran", ended)
	}
	if got := <-answers; got[http.StatusOK] != 3 {
		t.Errorf("answers: %v, want 200", got)
	}
	cancel()
	stop.Wait()
	if starts := n.Machine.Count(fake.OpStart, ref("one")); starts != 2 {
		t.Errorf("%d starts, want 2", starts)
	}
}

// TestSpawnOnRequestIsBounded requests more ids than a service may have instances.
func TestSpawnOnRequestIsBounded(t *testing.T) {
	n := servertest.Start(t, servertest.Config{TOML: app("max_instances = 3", "")})
	var hosts []string
	for i := range 30 {
		hosts = append(hosts, fmt.Sprintf("i%d.app.localhost", i%10))
	}
	got := statuses(t, n, hosts...)
	if got[http.StatusOK] != 9 || got[http.StatusServiceUnavailable] != 21 {
		t.Errorf("answers: %v, want 9 times 200 and 21 times 503", got)
	}
	if list, err := n.Client.Instances(t.Context(), client.InstanceQuery{}); err != nil || len(list) != 3 {
		t.Errorf("%d instances, %v; want 3", len(list), err)
	}
	if status, _, _ := n.Get("i1.nobody.localhost", "/"); status != http.StatusNotFound {
		t.Errorf("a service that does not exist: %d, want 404", status)
	}
	if starts := n.Machine.Count(fake.OpStart, api.Ref{}); starts != 3 {
		t.Errorf("%d starts, want 3", starts)
	}
}

// TestWeightedStepsPast: weighted traffic wakes what sleeps and steps past what failed.
func TestWeightedStepsPast(t *testing.T) {
	n := servertest.Start(t, servertest.Config{
		TOML: app("restart = \"never\"\nidle_timeout = 1", `"runs", "sleeps", "fails"`),
		Machine: machine(t, func(s driver.Spec) fake.Behaviour {
			if s.Ref.ID == "fails" {
				return fake.Behaviour{ExitAfter: time.Nanosecond, ExitCode: 7}
			}
			return fake.Behaviour{Listen: "tcp"}
		}),
	})
	n.Wait(ref("fails"), api.StateFailed)
	n.Wait(ref("sleeps"), api.StateAsleep)
	n.Want("runs.app.localhost", "/", "app:runs")
	seen := map[string]int{}
	for range 100 {
		status, body, err := n.Get("app.localhost", "/")
		if err != nil || status != http.StatusOK {
			t.Fatalf("weighted request: %d %q %v", status, body, err)
		}
		seen[strings.TrimSpace(body)]++
	}
	// Package route shows that it is half and half while nothing changes; here things do.
	if seen["app:runs"] < 40 || seen["app:sleeps"] < 40 || len(seen) != 2 {
		t.Errorf("100 weighted requests went %v, want about 50 each to those that work", seen)
	}
	if status, _, _ := n.Get("fails.app.localhost", "/"); status != http.StatusBadGateway {
		t.Errorf("a failed instance by its own host: %d, want 502", status)
	}
}

// TestProgramsOutliveTheNode: after a stop the next node has the same programs; after an
// interrupt there are none, and what ran runs again with the next.
func TestProgramsOutliveTheNode(t *testing.T) {
	m := machine(t, nil)
	cfg := servertest.Config{TOML: app("", `"one", "two"`), Machine: m, DataDir: servertest.TempDir(t)}
	n := servertest.Start(t, cfg)
	pid := n.Wait(ref("one"), api.StateRunning).Observed.PID
	n.Wait(ref("two"), api.StateRunning)
	n.Stop()
	if running := m.Running(api.Ref{}); len(running) != 2 {
		t.Fatalf("%d programs after a stop, want 2", len(running))
	}
	m.Crash(ref("two"), driver.Exit{Known: true, Code: 1})
	n = servertest.Start(t, cfg)
	if got := n.Wait(ref("one"), api.StateRunning).Observed.PID; got != pid {
		t.Errorf("pid %d, want that of the first start, %d", got, pid)
	}
	n.Want("two.app.localhost", "/", "app:two")
	n.Interrupt()
	if running := m.Running(api.Ref{}); len(running) != 0 {
		t.Fatalf("%d programs after an interrupt", len(running))
	}
	n = servertest.Start(t, cfg)
	n.Wait(ref("one"), api.StateRunning)
	n.Wait(ref("two"), api.StateRunning)
}
