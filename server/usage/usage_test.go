package usage

import (
	"bufio"
	"context"
	"fmt"
	"iter"
	"log/slog"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/within"
	"github.com/tenement-fleet/tenement/proxy/route"
)

func TestProcessTree(t *testing.T) {
	// The busy process is an orphan, and the first process only waits.
	cmd := exec.Command("sh", "-c", "( (while :; do :; done) & ); echo; exec sleep 60")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL), cmd.Wait() }()
	if _, err := bufio.NewReader(out).ReadString('\n'); err != nil {
		t.Fatal(err)
	}
	ref, ps := api.Ref{Service: "app", ID: "a"}, programs{}
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	err = within.Poll(ctx, func() (bool, error) {
		ps.sample(map[api.Ref]int{ref: cmd.Process.Pid}, nil, time.Second)
		return ps[ref].total >= 100*time.Millisecond, nil
	})
	if p := ps[ref]; err != nil || p.processes != 2 || p.cpu <= 0 || p.memory <= 0 || p.memory > p.resident {
		t.Errorf("%+v, %v", p, err)
	}
	if ps.sample(nil, nil, time.Second); len(ps) != 0 {
		t.Error("an ended program is kept")
	}
}

func TestIdleLoadIsStable(t *testing.T) {
	var l load
	l.note(time.Hour, 100*api.MiB, 0)
	for i := range 100 { // a tick every ten seconds, and a few pages more or less
		l.note(time.Hour+time.Duration(i/5)*10*time.Millisecond, 100*api.MiB+api.Size(i%7)*4096, 2*time.Second)
		if rounded(l.cpu) != 0 || l.memory != 100*api.MiB {
			t.Fatalf("sample %d: %+v", i, l)
		}
	}
}

// sleepers is a cluster of one node, "n", whose instances all sleep.
type sleepers struct {
	all []*api.Instance
	*Meter

	mu       sync.Mutex
	stirred  []api.Ref
	size     api.Size
	measured int
	sent     int // rows
}

func (s *sleepers) Index() uint64 { return uint64(len(s.all)) }
func (s *sleepers) Nodes() iter.Seq[*api.Node] {
	return slices.Values([]*api.Node{{ID: "n", Name: "n"}, {ID: "hangs", Name: "hangs"}, {ID: "down", Name: "down", Status: api.NodeDown}})
}
func (s *sleepers) Instances(string) iter.Seq[*api.Instance]     { return slices.Values(s.all) }
func (s *sleepers) InstancesOn(string) iter.Seq[*api.Instance]   { return slices.Values(s.all) }
func (s *sleepers) ServiceOf(*api.Instance) (*api.Service, bool) { return &api.Service{}, true }
func (s *sleepers) Instance(ref api.Ref) (*api.Instance, bool) {
	i, err := strconv.Atoi(ref.ID)
	if err != nil || i >= len(s.all) {
		return nil, false
	}
	return s.all[i], true
}

func (s *sleepers) Report(ctx context.Context, node string, since Cursor) (Report, error) {
	if node != "n" {
		<-ctx.Done()
		return Report{}, ctx.Err()
	}
	r := s.Meter.Report(ctx, since)
	s.sent += len(r.Instances)
	return r, nil
}

func (s *sleepers) Past(context.Context, string, api.SeriesQuery) (Past, error) { return Past{}, nil }

func (s *sleepers) measure(context.Context, api.Ref) (api.Storage, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.measured++
	return api.Storage{Used: s.size}, nil
}

func (s *sleepers) takeStirred() []api.Ref {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.stirred
}

func TestSleepersAreMeasuredAndSentOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const count = 10_000
		s, sizes := &sleepers{size: 1}, NewSizes()
		for i := range count {
			s.all = append(s.all, &api.Instance{Service: "app", ID: fmt.Sprint(i), Node: "n"})
		}
		view := func() View { return s }
		router, err := route.New(route.Config{})
		if err != nil {
			t.Fatal(err)
		}
		s.Meter = NewMeter(Config{
			DataDir: ".", File: filepath.Join(t.TempDir(), "usage"), Logger: slog.Default(), View: view, Router: router, Sizes: sizes, Now: time.Now,
			PIDs: func() map[api.Ref]int { return nil }, CertificateEnds: func() time.Time { return time.Time{} },
		})
		go sizes.Run(t.Context(), SizesConfig{Node: "n", View: view, Stirred: s.takeStirred, Measure: s.measure})
		c := NewCluster("n", view, s, time.Now)
		ask := func() api.Usage {
			time.Sleep(2 * time.Second) // false time
			return c.Usage(t.Context(), "")
		}
		ask()
		if u := ask(); len(u.Instances) != count || u.Instances[7].Disk != 1 || !slices.Equal(u.Silent, []string{"down", "hangs"}) {
			t.Fatalf("%d rows, %+v, silent %v", len(u.Instances), u.Instances[7], u.Silent)
		}
		s.mu.Lock()
		s.size, s.stirred = 2, []api.Ref{s.all[7].Ref()}
		s.mu.Unlock()
		if u := ask(); u.Instances[7].Disk != 2 || u.Instances[8].Disk != 1 || s.measured != count+1 || s.sent != count+1 {
			t.Errorf("%+v, measured %d, sent %d", u.Instances[7:9], s.measured, s.sent)
		}
		began := time.Now()
		if u := c.Usage(t.Context(), "7"); len(u.Instances) != 1 || u.Silent != nil || time.Since(began) != 0 {
			t.Errorf("a second caller gets %+v after %v", u, time.Since(began))
		}
		if u := c.Select(t.Context(), func(u api.InstanceUsage) bool { return u.Disk == 2 }); len(u.Instances) != 1 || len(u.Nodes) != 1 {
			t.Errorf("a selection has %d instances and %d nodes", len(u.Instances), len(u.Nodes))
		}
		if runtime.GC(); c.instances.Value() != nil || c.last.Instances != nil {
			t.Error("a row for each sleeper stays after the answer")
		}
		synctest.Wait()
		s.mu.Lock() // orders the change before the next round
		s.all = s.all[:5]
		s.mu.Unlock()
		if ask(); len(s.rows) != 5 || len(c.copies["n"].all) != 5 {
			t.Errorf("after a removal there are %d rows, and %d in the copy", len(s.rows), len(c.copies["n"].all))
		}
	})
}

func TestHistoryIsBoundedAndMerged(t *testing.T) {
	start := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	a, b := api.Ref{Service: "app", ID: "a"}, api.Ref{Service: "app", ID: "b"}
	long, short := history{most: 10 * steps}, history{most: 10}
	var now time.Time
	for i := range 2 * 500 {
		now = start.Add(time.Duration(i) * 30 * time.Second)
		if i/2 == 498 { // the machine was suspended
			continue
		}
		for _, h := range []*history{&long, &short} {
			h.add(now, 30*time.Second, sampled{a: {Counts: route.Counts{Answers: 1, Took: time.Second}, CPU: 15, Memory: 7}, b: {Memory: 100}})
		}
	}
	if len(long.steps) != steps-1 || len(short.steps) != 6 {
		t.Errorf("%d and %d steps are kept", len(long.steps), len(short.steps))
	}
	s := merge([]Past{long.read("app", "a"), short.read("", "a"), {}}, now)
	last := now.Truncate(time.Minute)
	want := []api.Point{{At: last.Add(-time.Minute)}, {At: last, Requests: 4, Latency: 1, CPU: 1, Memory: 14}}
	if len(s.Points) != steps || s.Points[0].Requests != 2 || !slices.Equal(s.Points[steps-2:], want) {
		t.Errorf("%d points, the last are %+v", len(s.Points), s.Points[len(s.Points)-2:])
	}
}
