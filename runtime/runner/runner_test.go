package runner

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

type view struct {
	runs    map[string]*api.Run
	changed chan struct{}
}

func (v *view) Changed() <-chan struct{} { return v.changed }

func (v *view) Run(id string) (*api.Run, bool) { return v.runs[id], v.runs[id] != nil }

func (v *view) RunsOn(_ string, s api.RunState, k api.RunKind) iter.Seq[*api.Run] {
	return slices.Values(slices.DeleteFunc(slices.Collect(maps.Values(v.runs)), func(r *api.Run) bool { return r.State != s || r.Kind != k }))
}

// cluster stores whatever it is told. Its commands take a minute.
type cluster struct {
	t                      *testing.T
	runner                 *Runner
	dir                    string
	mu                     sync.Mutex
	view                   atomic.Pointer[view]
	silent, cutOff, notNow atomic.Bool
	started                atomic.Int32
}

func withJobs(t *testing.T, n int, test func(*cluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{t: t, dir: t.TempDir()}
		v := &view{map[string]*api.Run{}, make(chan struct{})}
		for i := range n {
			id := fmt.Sprint(i)
			v.runs[id] = &api.Run{ID: id, Kind: api.RunJob, Instance: id, State: api.RunPending, Timeout: api.DefaultRunTimeout}
		}
		c.view.Store(v)
		test(c)
	})
}

func (c *cluster) report(_ context.Context, r *api.Run, _ string) (*api.Run, error) {
	if c.silent.Load() {
		return nil, errors.New("no leader")
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	next := &view{maps.Clone(c.view.Load().runs), make(chan struct{})}
	next.runs[r.ID] = new(*r)
	close(c.view.Swap(next).changed)
	return r, nil
}

func (c *cluster) execute(ctx context.Context, _ *api.Run, _, _ io.Writer) (Result, error) {
	if c.notNow.Load() {
		return Result{}, &NotNowError{"moving"}
	}
	c.started.Add(1)
	select {
	case <-time.After(time.Minute):
	case <-ctx.Done():
	}
	return Result{}, ctx.Err()
}

func (c *cluster) start() (stop func()) {
	n, err := New(Config{
		Dir: c.dir, View: func() View { return c.view.Load() }, Report: c.report, Execute: c.execute,
		CutOff: func(*api.Run) bool { return c.cutOff.Load() }, Logger: slog.New(slog.DiscardHandler), Now: time.Now,
	})
	if err != nil {
		c.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(c.t.Context())
	c.runner = n
	var wg sync.WaitGroup
	wg.Go(func() { n.Run(ctx) })
	return func() { cancel(); wg.Wait() }
}

// after lets false time pass, and checks how many runs have started and how many are in a state.
func (c *cluster) after(d time.Duration, started int32, s api.RunState, want int) {
	c.t.Helper()
	time.Sleep(d)
	synctest.Wait()
	if got := len(slices.Collect(c.view.Load().RunsOn("", s, api.RunJob))); got != want || c.started.Load() != started {
		c.t.Errorf("%d started and %d %s, want %d and %d", c.started.Load(), got, s, started, want)
	}
}

func TestSlotsAndCutOff(t *testing.T) {
	withJobs(t, 6, func(c *cluster) {
		defer c.start()()
		c.after(0, 4, api.RunRunning, 4)
		c.after(time.Minute, 6, api.RunSucceeded, 4)
		c.cutOff.Store(true)
		c.after(retryPause, 6, api.RunLost, 2)
	})
}

func TestStartNeedsClaimAndEndSurvivesRestart(t *testing.T) {
	withJobs(t, 1, func(c *cluster) {
		c.silent.Store(true)
		stop := c.start()
		c.after(time.Minute, 0, api.RunPending, 1)
		c.notNow.Store(true)
		c.silent.Store(false)
		c.after(3*retryPause, 0, api.RunPending, 1)
		c.notNow.Store(false)
		c.after(retryPause, 1, api.RunRunning, 1)
		c.silent.Store(true)
		c.after(time.Minute, 1, api.RunRunning, 1)
		stop()
		c.silent.Store(false)
		defer c.start()()
		c.after(0, 1, api.RunSucceeded, 1)
	})
}

func TestFinishLosesNoRun(t *testing.T) {
	withJobs(t, 6, func(c *cluster) {
		stop := c.start()
		c.after(0, 4, api.RunRunning, 4)
		short, cancel := context.WithTimeout(c.t.Context(), time.Second)
		defer cancel()
		if early, late := c.runner.Finish(short), c.runner.Finish(c.t.Context()); !errors.Is(early, context.DeadlineExceeded) || late != nil {
			c.t.Errorf("got %v, then %v", early, late)
		}
		stop()
		c.after(0, 4, api.RunPending, 2)
		defer c.start()()
		c.after(time.Minute, 6, api.RunSucceeded, 6)
	})
}

func TestOutputIsBoundedAndSwept(t *testing.T) {
	n, _ := New(Config{Dir: t.TempDir()})
	r := &api.Run{ID: "a", Due: time.Now()}
	out, err := n.createOutput(r)
	if err != nil {
		t.Fatal(err)
	}
	fmt.Fprint(streamWriter{out, tagStdout}, "first", strings.Repeat("x", 3*maxScheduled), "last")
	if out.close() == nil {
		t.Error("the gap is not reported")
	}
	known := &view{runs: map[string]*api.Run{"a": r}}
	n.sweep(known, maxKept)
	text := ""
	for part, _ := n.Output("a", 0); len(part.Pieces) > 0; part, _ = n.Output("a", part.Next) {
		for _, p := range part.Pieces {
			text += string(p.Data)
		}
	}
	if short := strings.ReplaceAll(text, "x", ""); len(text) > maxScheduled+2*maxTail || !strings.HasPrefix(short, "first\n[ten: ") || !strings.HasSuffix(short, "]\nlast") {
		t.Errorf("got %d bytes: %q", len(text), short)
	}
	n.sweep(known, 1000)
	if _, err := n.Output("a", 0); api.CodeOf(err) != api.CodeNotFound {
		t.Errorf("beyond the total size: %v", err)
	}
}

func FuzzReadFrames(f *testing.F) {
	f.Add(slices.Concat(frame(tagStdout, []byte("out")), frame(tagStderr, []byte("torn"))[:5]))
	f.Add(make([]byte, 9))
	f.Fuzz(func(t *testing.T, b []byte) {
		if out, err := readFrames(bytes.NewReader(b), 0); err != nil || out.Next > int64(len(b)) {
			t.Errorf("got %d of %d bytes, %v", out.Next, len(b), err)
		}
	})
}

func TestMask(t *testing.T) {
	const text = "a hunter2 hunt hunter"
	for split := range len(text) {
		var got strings.Builder
		m := NewMask(&got, &api.Service{Env: map[string]string{"A": "hunter", "B": "hunter2", "C": "hunt"}, SecretEnv: []string{"A", "B"}})
		fmt.Fprint(m, text[:split])
		fmt.Fprint(m, text[split:])
		if m.Flush(); got.String() != "a (hidden) hunt (hidden)" {
			t.Errorf("split at %d: %q", split, &got)
		}
	}
}
