package usage

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/proxy/route"
)

// meters makes the meters that follow each other on one node.
type meters struct {
	sleepers
	file string
	now  time.Time
	log  bytes.Buffer
}

func newMeters(t testing.TB, instances int) *meters {
	s := &meters{file: filepath.Join(t.TempDir(), "usage"), now: time.Date(2030, 1, 1, 0, 0, 5, 0, time.UTC)}
	for i := range instances {
		s.all = append(s.all, &api.Instance{Service: "app", ID: fmt.Sprint(i), Node: "n"})
	}
	return s
}

func (s *meters) next(t testing.TB) *Meter {
	router, err := route.New(route.Config{})
	if err != nil {
		t.Fatal(err)
	}
	return NewMeter(Config{
		DataDir: ".", File: s.file, Logger: slog.New(slog.NewTextHandler(&s.log, nil)), View: func() View { return s }, Router: router, Sizes: NewSizes(),
		Now: func() time.Time { return s.now }, PIDs: func() map[api.Ref]int { return nil }, CertificateEnds: func() time.Time { return time.Time{} },
	})
}

// fill gives a meter the longest past, and every instance five minutes of traffic.
func (s *meters) fill(m *Meter) {
	f := &Figures{Counts: route.Counts{Answers: 900, StandIns: 1, Errors: 2, Wakes: 3, Took: time.Minute}, CPU: 1.2345, Memory: api.GiB}
	timed := *f
	timed.Latencies = &route.Latencies{9: 200, 300, 400}
	services, instances := sampled{}, sampled{}
	for i, in := range s.all[:min(len(s.all), instanceEntries/steps)] {
		instances[in.Ref()], services[api.Ref{Service: fmt.Sprint("s", i%(serviceEntries/steps))}] = f, &timed
	}
	for i := range steps {
		at := s.now.Add(time.Duration(i+1-steps) * stepTime)
		m.nodes.add(at, stepTime, sampled{{}: &timed})
		m.services.add(at, stepTime, services)
		m.instances.add(at, stepTime, instances)
	}
	for _, in := range s.all {
		for ago := api.RecentFor; ago >= 0; ago -= slotTime {
			m.windows[in.Ref()] = m.windows[in.Ref()].add(s.now.Add(-ago), f.Traffic())
		}
		m.change(in.Ref(), func(u *api.InstanceUsage) { u.LastUsed, u.Disk = s.now, api.MiB })
	}
	m.traffic = m.traffic.add(s.now, f.Traffic())
	m.revisions[revision{"app", 2}] = window{}.add(s.now, f.Traffic())
	m.sample()
}

func TestTheNextMeterHasTheFigures(t *testing.T) {
	s := newMeters(t, 10_000)
	old := s.next(t)
	s.fill(old)
	began := time.Now()
	old.Save()
	saving := time.Since(began)
	s.next(t).Save() // of a node that has failed to open
	info, err := os.Stat(s.file)
	if err != nil {
		t.Fatal(err)
	}
	m := s.next(t)
	began = time.Now()
	m.sample()
	t.Logf("%d bytes are saved in %v and read in %v", info.Size(), saving, time.Since(began))
	if !reflect.DeepEqual(m.services.steps, old.services.steps) || !reflect.DeepEqual(m.instances.steps, old.instances.steps) {
		t.Error("the series differ")
	}
	if n := len(m.nodes.steps); n != steps || len(m.nodes.steps[n-1].entries) != 1 {
		t.Errorf("the node has %d steps, or has begun its last step again", n)
	}
	if !reflect.DeepEqual(m.traffic, old.traffic) || !reflect.DeepEqual(m.revisions, old.revisions) {
		t.Errorf("traffic %v, revisions %v", m.traffic, m.revisions)
	}
	for ref, want := range old.rows {
		if got := m.rows[ref]; got == nil || got.InstanceUsage != want.InstanceUsage {
			t.Fatalf("got %+v, want %+v", got, want)
		}
	}
	if _, current := m.cfg.Sizes.Want(s.all[0].Ref()); current {
		t.Error("a saved size counts as measured")
	}
	if _, err := os.Stat(s.file); err == nil || s.log.Len() > 0 {
		t.Errorf("the file stays, or the log has %s", &s.log)
	}
}

func TestSavedFiguresThatAreOfNoUse(t *testing.T) {
	for says, spoil := range map[string]func(*meters) error{
		"damaged":   func(s *meters) error { return os.Truncate(s.file, 100) },
		"six hours": func(s *meters) error { s.now = s.now.Add(7 * time.Hour); return nil },
		"of 2030":   func(s *meters) error { s.now = s.now.Add(-time.Hour); return nil },
	} {
		s := newMeters(t, 1)
		m := s.next(t)
		s.fill(m)
		m.Save()
		if err := spoil(s); err != nil {
			t.Fatal(err)
		}
		if r := s.next(t).Report(t.Context(), Cursor{}); len(r.Instances) != 0 || !strings.Contains(s.log.String(), says) {
			t.Errorf("%s: %+v, log: %s", says, r.Instances, &s.log)
		}
	}
}

// FuzzSaved gives a meter files whose checksum is right.
func FuzzSaved(f *testing.F) {
	s := newMeters(f, 1)
	m := s.next(f)
	m.instances.add(s.now, slotTime, sampled{s.all[0].Ref(): {Latencies: &route.Latencies{1}}})
	m.sample()
	m.Save()
	whole, err := os.ReadFile(s.file)
	if err != nil {
		f.Fatal(err)
	}
	for i := range len(whole) - crc32.Size {
		changed := bytes.Clone(whole[:len(whole)-crc32.Size])
		changed[i] += 3
		f.Add(changed)
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		if err := os.WriteFile(s.file, binary.BigEndian.AppendUint32(bytes.Clone(body), crc32.ChecksumIEEE(body)), 0o600); err != nil {
			t.Fatal(err)
		}
		merge([]Past{s.next(t).Past(api.SeriesQuery{ID: "0"})}, s.now)
	})
}

func TestSlowAgreesWithTheMean(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		answers uint32
		bucket  int // 11 is 1.57 to 2.1 ms
		took    time.Duration
		want    float64
	}{{1, 11, 2 * ms, 0.002}, {1, 11, 1600 * time.Microsecond, 0.0016}, {2, 11, 4 * ms, 0.002}, {100, 11, 170 * ms, 0.002089}} {
		f := Figures{Counts: route.Counts{Answers: c.answers, Took: c.took}, Latencies: new(route.Latencies)}
		f.Latencies[c.bucket] = c.answers
		if p := f.point(time.Time{}); p.Slow < p.Latency || p.Slow != time.Duration(c.want*1e9+0.5).Seconds() {
			t.Errorf("%+v: slow %v, latency %v", c, p.Slow, p.Latency)
		}
	}
}
