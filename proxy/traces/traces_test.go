package traces

import (
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"go.uber.org/goleak"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/proxy/visit"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var (
	asking   = http.Header{visit.HeaderParent: {"00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"}}
	refusing = http.Header{visit.HeaderParent: {"00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-00"}}
)

func newSampler(s Sampling) *sampler {
	return &sampler{Sampling: s, limited: prometheus.NewCounter(prometheus.CounterOpts{Name: "limited"})}
}

func TestSample(t *testing.T) {
	const n = 10_000
	for name, tc := range map[string]struct {
		Sampling
		h           http.Header
		peer        bool
		least, most int
	}{
		"all":                      {Sampling{Ratio: 1, ParentBased: true}, nil, false, n, n},
		"a tenth":                  {Sampling{Ratio: 0.1, ParentBased: true}, nil, false, 700, 1300},
		"the caller refuses":       {Sampling{Ratio: 1, ParentBased: true}, refusing, false, 0, 0},
		"strangers ask":            {Sampling{ParentBased: true, Asked: 7}, asking, false, 7, 7},
		"they ask through a peer":  {Sampling{Ratio: 1, ParentBased: true, Asked: 7}, asking, true, 7, 7},
		"the first node has drawn": {Sampling{Ratio: 1, ParentBased: true}, nil, true, 0, 0},
		"asking does not count":    {Sampling{Asked: 7}, asking, false, 0, 0},
		"refusing does not count":  {Sampling{Ratio: 1}, refusing, false, n, n},
	} {
		s := newSampler(tc.Sampling)
		for _, second := range []int64{1000, 1001, 5} { // the clock may step back
			got := 0
			for range n {
				if s.Sample(tc.h, tc.peer, time.Unix(second, 0)) {
					got++
				}
			}
			if got < tc.least || got > tc.most {
				t.Errorf("%s: %d traced in second %d, want %d to %d", name, got, second, tc.least, tc.most)
			}
		}
	}
}

func TestWakesAreCapped(t *testing.T) {
	s, now := newSampler(Sampling{Wakes: 2}), time.Now()
	first, second := s.SampleWake(now), s.SampleWake(now)
	if !first || !second || s.SampleWake(now) || s.SampleWake(now.Add(-time.Second)) || testutil.ToFloat64(s.limited) != 2 {
		t.Error("not exactly two wakes are traced")
	}
}

func BenchmarkSampledOut(b *testing.B) {
	for name, h := range map[string]http.Header{"flag": refusing, "ratio": {"Accept": {"*/*"}, "User-Agent": {"x"}}} {
		b.Run(name, func(b *testing.B) {
			s, now := newSampler(Sampling{Ratio: 1e-9, ParentBased: true}), time.Now()
			b.ReportAllocs()
			for b.Loop() {
				s.Sample(h, false, now)
			}
		})
	}
}

func TestPhases(t *testing.T) {
	var s starts
	a, b := api.Ref{Service: "app", ID: "a"}, api.Ref{Service: "app", ID: "b"}
	for i := range int64(keptPhases + 1) {
		s.NotePhase(a, strconv.FormatInt(i, 10), time.Unix(i, 0), time.Unix(i+1, 0))
		s.NotePhase(b, "other", time.Unix(i, 0), time.Unix(i+1, 0))
	}
	if got := s.Phases(a, time.Unix(keptPhases, 0)); len(got) != 2 || got[0].Name != "511" || got[1].Name != "512" {
		t.Errorf("got %v", got)
	}
}

func open(t *testing.T, collector http.HandlerFunc) (*Tracer, *strings.Builder) {
	srv := httptest.NewServer(collector)
	t.Cleanup(srv.Close)
	var log strings.Builder
	tr, err := Open(t.Context(), Config{Endpoint: srv.URL, Logger: slog.New(slog.NewTextHandler(&log, nil)), Registerer: prometheus.NewRegistry()})
	if err != nil {
		t.Fatal(err)
	}
	return tr, &log
}

func request() *visit.Visit {
	v := &visit.Visit{Method: "GET", Status: 200, Began: time.Now(), Ended: time.Now()}
	v.StartTrace(http.Header{})
	return v
}

func (t *Tracer) lost(reason string) int {
	return int(testutil.ToFloat64(t.dropped.WithLabelValues(reason)))
}

func TestHostileTextStaysSmall(t *testing.T) {
	bodies := make(chan string, 1)
	tr, log := open(t, func(_ http.ResponseWriter, r *http.Request) { b, _ := io.ReadAll(r.Body); bodies <- string(b) })
	v, evil := request(), "\xff"+strings.Repeat("ä", 16_000)
	v.Method, v.Host, v.Path, v.UserAgent, v.Trace.State = evil, evil, evil, evil, "\xff"
	v.Query, v.Referer, v.User = "sesame", "sesame", "sesame"
	tr.send(t.Context(), []*visit.Visit{trimmed(v)})
	tr.Close()
	if testutil.ToFloat64(tr.sent) != 1 {
		t.Fatalf("not sent: %s", log)
	}
	if body := <-bodies; len(body) > 4096 || strings.Contains(body, "sesame") || !strings.Contains(body, "_OTHER") {
		t.Errorf("%d bytes: %q", len(body), body)
	}
}

func TestCollectorHangs(t *testing.T) {
	tr, _ := open(t, func(_ http.ResponseWriter, r *http.Request) { _, _ = io.Copy(io.Discard, r.Body); <-r.Context().Done() })
	const n = 3 * maxQueued
	for range n {
		tr.Record(request())
	}
	if got := tr.lost("queue"); got < n-maxQueued-maxBatch {
		t.Errorf("%d of %d are dropped", got, n)
	}
	began := time.Now()
	tr.Close()
	if took := time.Since(began); took > 4*time.Second { // the exporter alone waits for 10 s
		t.Errorf("Close took %s", took)
	}
}

func TestCollectorRefuses(t *testing.T) {
	t.Setenv("OTEL_EXPORTER_OTLP_HEADERS", "Authorization=Bearer%20sesame")
	tr, log := open(t, func(w http.ResponseWriter, r *http.Request) {
		http.Error(w, "wrong key "+r.Header.Get("Authorization"), http.StatusUnauthorized)
	})
	for range 3 {
		tr.send(t.Context(), []*visit.Visit{request()})
	}
	tr.Close()
	if text := log.String(); tr.lost("collector") != 3 || strings.Count(text, "\n") != 1 || !strings.Contains(text, "wrong key *** ***") {
		t.Errorf("%d dropped, and logged: %s", tr.lost("collector"), text)
	}
}
