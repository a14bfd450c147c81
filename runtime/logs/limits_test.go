package logs

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/within"
)

// A program that prints as fast as it can neither delays a neighbour's lines nor fills
// disk or memory; it is slowed down to its rate and loses nothing.
func TestFlood(t *testing.T) {
	reg := prometheus.NewRegistry()
	s := openStore(t, Config{Registerer: reg, InstanceRate: api.MiB, InstanceBurst: 2 * api.MiB, NodeRate: api.MiB, NodeBurst: 2 * api.MiB})
	noisy := api.Ref{Service: "noisy", ID: "one"}
	begun := time.Now()
	flood := startProgram(t, s, noisy, "flood")
	quiet, _ := open(t, s, alice)
	if err := within.Poll(ctx(t), func() (bool, error) { return s.pump.Throttled() > 0, nil }); err != nil {
		t.Fatal("never throttled:", err)
	}

	const rounds = 20
	var delays []time.Duration
	after := uint64(0)
	for i := range rounds {
		printed := time.Now()
		write(t, quiet, fmt.Sprintf("quiet %d\n", i))
		for e, err := range s.Follow(ctx(t), api.LogQuery{Service: "notes", After: after, Limit: 10}) {
			if err != nil {
				t.Fatal(err)
			}
			after = e.Seq
			break
		}
		delays = append(delays, time.Since(printed))
	}
	// The bar is 250 ms. A pause of the machine does not move the median.
	if slices.Sort(delays); delays[rounds/2] > 250*time.Millisecond {
		t.Errorf("a quiet program's lines were visible after %v", delays)
	}
	if err := flood.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = flood.Wait()
	if err := s.Close(noisy); err != nil {
		t.Fatal(err)
	}
	took := time.Since(begun)
	if got, most := int64(s.feed.last())*120, int64(2<<20+128<<10)+int64(took.Seconds()*1.2*(1<<20)); got > most {
		t.Errorf("%d bytes stored in %v, want at most %d", got, took, most)
	}
	if got := testutil.CollectAndCount(reg); got != 8 {
		t.Errorf("%d metrics", got)
	}
}

// What a throttled program prints arrives complete.
func TestThrottleLosesNothing(t *testing.T) {
	s := openStore(t, Config{InstanceRate: 4 * api.MiB, InstanceBurst: 64 * api.KiB})
	const lines = 20_000
	cmd := startProgram(t, s, alice, "count", "1", strconv.Itoa(lines), strings.Repeat("x", 50))
	if err := cmd.Wait(); err != nil {
		t.Fatal(err)
	}
	if err := s.Close(alice); err != nil {
		t.Fatal(err)
	}
	last := await(t, s, api.LogQuery{Search: fmt.Sprint(lines)}, 1)
	if last[0].Seq != lines {
		t.Errorf("line %d has seq %d", lines, last[0].Seq)
	}
}

// Hundreds of instances print at once; running ones cost no goroutine, ended ones nothing.
func TestManyInstances(t *testing.T) {
	s := openStore(t, Config{})
	const instances = 300
	ref := func(i int) api.Ref { return api.Ref{Service: "web", ID: strconv.Itoa(i)} }
	outputs := make([]*os.File, instances)
	for i := range outputs {
		outputs[i], _ = open(t, s, ref(i))
	}
	before := goroutines()
	var wg sync.WaitGroup
	for i, out := range outputs {
		wg.Go(func() {
			for k := range 10 {
				if _, err := io.WriteString(out, fmt.Sprintf("instance %d line %d\n", i, k)); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	await(t, s, api.LogQuery{Search: "instance"}, instances*10)
	if n := goroutines(); n > before+5 {
		t.Errorf("%d goroutines, %d before", n, before)
	}
	for i := range outputs {
		if got := query(t, s, api.LogQuery{Service: "web", Instance: strconv.Itoa(i)}); len(got) != 10 || got[9].Message != fmt.Sprintf("instance %d line 9", i) {
			t.Errorf("instance %d: %q", i, messages(got))
		}
		if err := s.Close(ref(i)); err != nil {
			t.Fatal(err)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.runs) > 0 || len(s.streams) > 0 {
		t.Errorf("%d runs and %d streams left", len(s.runs), len(s.streams))
	}
}

// A follower that stands still is overtaken, holds up nobody, and misses nothing.
func TestSlowFollower(t *testing.T) {
	s := openStore(t, fast(Config{}))
	stdout, _ := open(t, s, alice)
	write(t, stdout, "line 0\n")
	n := 0
	for e, err := range s.Follow(ctx(t), api.LogQuery{Limit: 1}) {
		if err != nil {
			t.Fatal(err)
		}
		if want := fmt.Sprintf("line %d", n); e.Message[:min(len(want), len(e.Message))] != want {
			t.Fatalf("got %q, want %q", e.Message[:20], want)
		}
		if n++; n == 2 { // meanwhile more arrives than is kept in memory
			for i := range 6000 {
				write(t, stdout, fmt.Sprintf("line %d %s\n", i+2, strings.Repeat("x", 1000)))
			}
			for s.feed.last() < 6002 {
				time.Sleep(time.Millisecond)
			}
		}
		if n == 1 {
			write(t, stdout, "line 1\n")
		}
		if n == 6002 {
			return
		}
	}
	t.Errorf("%d entries in time", n)
}

// Follow ends when the store stops.
func TestFollowEnds(t *testing.T) {
	s := openStore(t, Config{})
	done := make(chan error)
	go func() {
		for _, err := range s.Follow(ctx(t), api.LogQuery{}) {
			done <- err
		}
		close(done)
	}()
	stop(t, s)
	if err := <-done; api.CodeOf(err) != api.CodeUnavailable {
		t.Errorf("Follow ended with %v", err)
	}
	if err, more := <-done; more {
		t.Errorf("Follow went on with %v", err)
	}
}

func TestRetentionBySize(t *testing.T) {
	cfg := fast(Config{Dir: t.TempDir()})
	cfg.MaxSize = 4 * api.MiB
	s := openStore(t, cfg)
	stdout, _ := open(t, s, alice)
	const lines = 60_000
	for i := range lines {
		write(t, stdout, fmt.Sprintf("line %d of a store that may not grow %x\n", i, i*2654435761))
	}
	for s.feed.last() < lines {
		time.Sleep(time.Millisecond)
	}
	stop(t, s)
	s = openStore(t, cfg)
	for s.parts.size() > int64(cfg.MaxSize) { // it begins with that
		time.Sleep(time.Millisecond)
	}
	got := 0
	first := uint64(0)
	each(t, s, func(e api.LogEntry) {
		if first == 0 {
			first = e.Seq
		}
		got++
	})
	if got == 0 || got >= lines || first+uint64(got) != lines+1 {
		t.Errorf("%d entries kept, from seq %d", got, first)
	}
	if got := query(t, s, api.LogQuery{Limit: 1}); len(got) != 1 || got[0].Seq != lines {
		t.Errorf("newest is %+v", got)
	}
}

func TestRetentionByAge(t *testing.T) {
	var mu sync.Mutex
	now := time.Date(2026, 5, 4, 0, 0, 0, 0, time.UTC)
	clock := func() time.Time { mu.Lock(); defer mu.Unlock(); return now }
	s := openStore(t, Config{Now: clock, MaxAge: 8 * time.Hour})
	stdout, _ := open(t, s, alice)
	for hour := range 30 {
		write(t, stdout, fmt.Sprintf("hour %d\n", hour))
		await(t, s, api.LogQuery{Search: fmt.Sprint(hour)}, 1)
		mu.Lock()
		now = now.Add(time.Hour)
		mu.Unlock()
	}
	write(t, stdout, "the end\n")
	await(t, s, api.LogQuery{Search: "end"}, 1)
	write(t, stdout, "the very end\n") // retention came after the line before
	await(t, s, api.LogQuery{Search: "very"}, 1)
	got := messages(query(t, s, api.LogQuery{}))
	if n := len(got); got[0] != "hour 21" || n != 11 {
		t.Errorf("kept %q", got)
	}
	// Nothing printed, nothing kept; and a restart still knows where it stood.
	mu.Lock()
	now = now.Add(24 * time.Hour)
	mu.Unlock()
	stop(t, s)
	s2 := openStore(t, s.cfg)
	for len(query(t, s2, api.LogQuery{})) > 0 { // it begins with that
		time.Sleep(time.Millisecond)
	}
	if err := s2.Attach(alice); err != nil {
		t.Fatal(err)
	}
	write(t, stdout, "again\n")
	if got := await(t, s2, api.LogQuery{Search: "again"}, 1); got[0].Seq != 33 {
		t.Errorf("got %+v", got)
	}
}

// TestHeldBack: of a program that prints without end it is known that it is held back; not of one
// that prints now and then.
func TestHeldBack(t *testing.T) {
	var passed atomic.Int64 // each look at the clock takes a second
	begun := time.Now()
	s := openStore(t, Config{InstanceRate: api.KiB, InstanceBurst: 64 * api.KiB, Now: func() time.Time {
		return begun.Add(time.Duration(passed.Add(1)) * time.Second)
	}})
	noisy := api.Ref{Service: "noisy", ID: "one"}
	flood := startProgram(t, s, noisy, "flood")
	quiet, _ := open(t, s, alice)
	write(t, quiet, "hello\n")
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	limit := ctx(t)
	for !s.HeldBack(noisy) {
		select {
		case <-tick.C:
		case <-limit.Done():
			t.Fatal("nobody knows that it is held back")
		}
	}
	if s.HeldBack(alice) {
		t.Error("a quiet program is held back")
	}
	if err := flood.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = flood.Wait()
	if err := s.Close(noisy); err != nil {
		t.Fatal(err)
	}
	if s.HeldBack(noisy) {
		t.Error("a program that has ended is held back")
	}
}
