package servertest_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/acmetest"
	"github.com/tenement-fleet/tenement/runtime/driver"
	"github.com/tenement-fleet/tenement/runtime/fake"
	"github.com/tenement-fleet/tenement/server/servertest"
)

func TestMain(m *testing.M) {
	goleak.VerifyTestMain(m,
		// What asks a node that is gone ends a moment after memberlist was shut down.
		goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).probeNode"),
		goleak.IgnoreAnyFunction(acmetest.Leak))
}

func ref(id string) api.Ref { return api.Ref{Service: "app", ID: id} }

// app is a tenement.toml with one service.
func app(keys, instances string) string {
	return "[service.app]\ncommand = \"true\"\n" + keys + "\n[instances]\napp = [" + instances + "]\n"
}

// usage is what sleeping instances must leave none of.
type usage struct{ goroutines, fds, files int }

// unlessGone drops the error about a file that a running node has removed during a walk.
func unlessGone(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

func measure(t *testing.T, n *servertest.Node) usage {
	t.Helper()
	n.HTTP.CloseIdleConnections()
	n.Client.Close() // its idle connections, whose number is chance
	fds, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		t.Skipf("skipped: needs /proc: %v", err)
	}
	u := usage{goroutines: runtime.NumGoroutine(), fds: len(fds)}
	err = filepath.WalkDir(n.DataDir, func(path string, _ fs.DirEntry, err error) error {
		in := func(dir string) bool { return strings.HasPrefix(path, filepath.Join(n.DataDir, ".ten", dir)) }
		if !in("raft") && !in("logs") && !in("history") { // those have bounds of their own
			u.files++
		}
		return unlessGone(err)
	})
	if err != nil {
		t.Fatal(err)
	}
	return u
}

// cycler is a server whose instances sleep and wake.
type cycler struct {
	*servertest.Node
	// Of two servers on one machine, both can give a port to a program before either of
	// them listens. Who answers says where it runs, so that this is not taken for an error.
	here      string
	strangers atomic.Int64
}

const cycledInstances = 16

func startCycler(t *testing.T) *cycler {
	t.Helper()
	var list []string
	for i := range cycledInstances {
		list = append(list, fmt.Sprintf("%q", fmt.Sprint("i", i)))
	}
	c := &cycler{here: fmt.Sprintf("%d %p", os.Getpid(), t)}
	m := machine(t, func(s driver.Spec) fake.Behaviour {
		return fake.Behaviour{Listen: "tcp", Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprint(w, c.here, " ", s.Ref)
		})}
	})
	c.Node = servertest.Start(t, servertest.Config{TOML: app("", strings.Join(list, ",")), Machine: m})
	return c
}

// run shares the cycles among the instances, and leaves all of them asleep.
func (c *cycler) run(t *testing.T, cycles int) {
	var wg sync.WaitGroup
	for i := range cycledInstances {
		wg.Go(func() { c.cycle(t, fmt.Sprint("i", i), cycles/cycledInstances) })
	}
	wg.Wait()
}

func (c *cycler) cycle(t *testing.T, id string, cycles int) {
	for range cycles {
		in, err := c.Client.Stop(context.Background(), ref(id), false)
		if err != nil || in.State() != api.StateAsleep {
			t.Errorf("stop %s: %v, %v", id, in, err)
			return
		}
		status, body, err := c.Get(id+".app.localhost", "/")
		if status == 200 && !strings.HasPrefix(body, c.here) {
			c.strangers.Add(1)
			t.Logf("%s: the program of another server on this machine answered: %.60q", id, body)
		} else if status != 200 || body != c.here+" app:"+id {
			t.Errorf("wake %s: %d %q %v", id, status, body, err)
			return
		}
	}
	if _, err := c.Client.Stop(context.Background(), ref(id), false); err != nil {
		t.Error(err)
	}
}

// settle waits until a server uses no more than before. Connections end a moment after their
// requests, with them a few goroutines and fds.
func settle(t *testing.T, n *servertest.Node, before usage) (after usage, clean bool) {
	t.Helper()
	const slack = 8
	for deadline := time.Now().Add(20 * time.Second); !clean && time.Now().Before(deadline); {
		after = measure(t, n)
		clean = after.goroutines <= before.goroutines+slack && after.fds <= before.fds+slack && after.files <= before.files
	}
	return after, clean
}

// TestCycles lets instances sleep and wake again and again; nothing may be left behind
// that grows with the number of cycles. TEN_LONG=1 makes it 100,000 of them.
func TestCycles(t *testing.T) {
	cycles := 2000
	if os.Getenv("TEN_LONG") != "" {
		cycles = 100_000
	}
	c := startCycler(t)
	c.run(t, 10*cycledInstances) // what is made once is made
	before, starts := measure(t, c.Node), c.Machine.Count(fake.OpStart, api.Ref{})
	began := time.Now()
	c.run(t, cycles)
	took := time.Since(began)
	if got := c.Machine.Count(fake.OpStart, api.Ref{}) - starts; got != cycles && !t.Failed() && c.strangers.Load() == 0 {
		t.Errorf("%d starts in %d cycles", got, cycles)
	}
	if running := c.Machine.Running(api.Ref{}); len(running) > 0 {
		t.Errorf("%d programs run", len(running))
	}
	after, clean := settle(t, c.Node, before)
	t.Logf("%d cycles in %s, %.2f ms each; before %+v, after %+v", cycles, took.Round(time.Millisecond), took.Seconds()*1000/float64(cycles), before, after)
	if !clean {
		t.Errorf("left behind: before %+v, after %+v", before, after)
	}
}
