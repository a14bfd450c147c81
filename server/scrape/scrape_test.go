package scrape

import (
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	dto "github.com/prometheus/client_model/go"

	"github.com/tenement-fleet/tenement/api"
)

// programs is a node whose instances are paths of one HTTP server on a unix socket.
type programs struct {
	*Exporter
	targets []Target
	asleep  atomic.Bool
	now     time.Time
}

func newPrograms(t *testing.T, h http.HandlerFunc) *programs {
	ep := api.Endpoint{Network: "unix", Address: filepath.Join(t.TempDir(), "s")}
	ln, err := net.Listen(ep.Network, ep.Address)
	if err != nil {
		t.Fatal(err)
	}
	srv := &httptest.Server{Listener: ln, Config: &http.Server{Handler: h}}
	srv.Start()
	t.Cleanup(srv.Close)
	p := &programs{now: time.Unix(1e9, 0)}
	p.Exporter = New(Config{
		Targets:  func() []Target { return p.targets },
		Endpoint: func(api.Ref) (api.Endpoint, bool) { return ep, !p.asleep.Load() },
		Own:      func() []*dto.MetricFamily { return ownFamilies(t) },
		Node:     "n1", Domain: "example.test", Now: func() time.Time { return p.now },
		File: filepath.Join(t.TempDir(), "pushed"), Logger: slog.Default(),
	})
	return p
}

func (p *programs) add(id, path string) {
	p.targets = append(p.targets, Target{api.Ref{Service: "s", ID: id}, path})
}

func (p *programs) page(ctx context.Context, t *testing.T) string {
	t.Helper()
	var out strings.Builder
	if write := p.Page(ctx); write != nil {
		if err := write(&out, nil); err != nil {
			t.Fatal(err)
		}
	}
	checkValid(t, out.String())
	return out.String()
}

func misbehave(w http.ResponseWriter, r *http.Request) {
	switch r.URL.Path {
	case "/hang":
		<-r.Context().Done()
	case "/endless":
		for err := error(nil); err == nil; {
			_, err = io.WriteString(w, strings.Repeat("# filler\n", 1000))
		}
	case "/gzip", "/bomb":
		w.Header().Set("Content-Encoding", "gzip")
		packed := gzip.NewWriter(w)
		defer packed.Close()
		fmt.Fprint(packed, "n 1\n")
		if r.URL.Path == "/bomb" {
			fmt.Fprint(packed, strings.Repeat("\n", instanceBytes))
		}
	case "/cut":
		w.Header().Set("Content-Length", "100")
		fmt.Fprint(w, "n 1")
	case "/many":
		fmt.Fprint(w, manySeries(instanceSeries+1))
	case "/some":
		fmt.Fprint(w, manySeries(1000))
	case "/redirect":
		http.Redirect(w, r, "/good", http.StatusFound)
	case "/host":
		if r.Host != "host.s.example.test" {
			w.WriteHeader(http.StatusBadRequest)
		}
		fallthrough
	case "/good":
		fmt.Fprint(w, "n 1\n")
	default:
		http.NotFound(w, r)
	}
}

func TestEachFailureStaysItsOwn(t *testing.T) {
	t.Parallel()
	p := newPrograms(t, misbehave)
	reasons := map[string]string{
		"good": "", "gzip": "", "host": "", "hang": reasonTimeout, "endless": reasonSize, "bomb": reasonSize,
		"cut": reasonConnect, "many": reasonSeries, "redirect": reasonStatus, "missing": reasonStatus,
	}
	for id := range reasons {
		p.add(id, "/"+id)
	}
	got := p.page(t.Context(), t)
	for id, reason := range reasons {
		labels := fmt.Sprintf(`{instance=%q,service="s"}`, id)
		want := []string{"\nn" + labels + " 1\n", "tenement_scrape_up" + labels + " 1\n"}
		if reason != "" {
			want = []string{fmt.Sprintf(`tenement_scrape_failed{instance=%q,reason=%q,`, id, reason), "tenement_scrape_up" + labels + " 0\n"}
		}
		if !strings.Contains(got, want[0]) || !strings.Contains(got, want[1]) {
			t.Errorf("want %q in\n%s", want, got)
		}
	}
	if n := strings.Count(got, "\nn{"); n != 3 {
		t.Errorf("got %d series of programs, want 3", n)
	}
}

func TestThoseThatHangGoLast(t *testing.T) {
	t.Parallel()
	var hanging atomic.Int32
	first, endFirst := context.WithCancel(t.Context())
	defer endFirst()
	second, endSecond := context.WithCancel(t.Context())
	defer endSecond()
	p := newPrograms(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/hang" {
			switch hanging.Add(1) {
			case scrapesAtOnce:
				endFirst()
			case 2 * scrapesAtOnce:
				endSecond()
			}
		}
		misbehave(w, r)
	})
	for i := range scrapesAtOnce {
		p.add(fmt.Sprint("h", i), "/hang")
	}
	p.add("z", "/good")
	if got := p.page(first, t); !strings.Contains(got, `{instance="z",reason="busy"`) {
		t.Fatalf("want no time left for z in\n%s", got)
	}
	// The last that hangs is asked once z has given up its place.
	if got := p.page(second, t); !strings.Contains(got, "\nn{instance=\"z\"") {
		t.Errorf("want the series of z in\n%s", got)
	}
}

func TestSharesShrink(t *testing.T) {
	p := newPrograms(t, misbehave)
	p.add("some", "/some")
	only := p.targets[0].Ref
	if got := p.Sources(t.Context(), only); len(got) != 1 || got[0].Series != 1000 {
		t.Fatalf("alone: %.200v", got)
	}
	for i := range 999 {
		p.add(fmt.Sprint("i", i), "/good")
	}
	if got := p.Sources(t.Context(), only); len(got) != 1 || !strings.Contains(got[0].Error, "share of 500 series") {
		t.Errorf("among 1000: %.200v", got)
	}
}

func TestFallingAsleepIsNoFailure(t *testing.T) {
	var p *programs
	p = newPrograms(t, func(http.ResponseWriter, *http.Request) {
		p.asleep.Store(true)
		panic(http.ErrAbortHandler)
	})
	p.add("a", "/")
	if got := p.page(t.Context(), t); got != "" {
		t.Errorf("got %s", got)
	}
}

func TestPush(t *testing.T) {
	p := newPrograms(t, misbehave)
	p.add("a", "/good")
	for _, m := range []api.MetricPush{
		{Name: "g", Value: new(1.0)},
		{Name: "g", Value: new(-2.0)},
		{Name: "c", Value: new(1.0), Type: api.MetricCounter, Labels: map[string]string{"k": `"`}, TTL: api.Seconds(60)},
		{Name: "c", Value: new(2.0), Type: api.MetricCounter, Labels: map[string]string{"k": `"`, "e": ""}, TTL: api.Seconds(60)},
		{Name: "n", Value: new(5.0), Service: "s", ID: "a"},
		{Name: "n", Value: new(6.0), Service: "s", ID: "b"},
	} {
		if _, err := p.Push(&m, ""); err != nil {
			t.Fatal(err)
		}
	}
	const counted = "# TYPE c counter\nc{k=\"\\\"\"} 3\n"
	const rest = "# TYPE g gauge\ng -2\n# TYPE n untyped\nn{instance=\"a\",service=\"s\"} 1\nn{instance=\"b\",service=\"s\"} 6\n"
	if got := p.page(t.Context(), t); !strings.HasPrefix(got, counted+rest) {
		t.Errorf("got\n%s", got)
	}
	p.now = p.now.Add(time.Minute)
	if got := p.page(t.Context(), t); !strings.HasPrefix(got, rest) {
		t.Errorf("after the ttl:\n%s", got)
	}
	if _, err := p.Push(&api.MetricPush{Name: "g", Value: new(1.0), Type: api.MetricCounter}, ""); api.CodeOf(err) != api.CodeConflict {
		t.Errorf("another type: %v", err)
	}
	for _, name := range []string{"tenement_raft_leader", "up", "go_goroutines", "go_gc_duration_seconds_sum"} {
		if _, err := p.Push(&api.MetricPush{Name: name, Value: new(1.0)}, ""); api.FieldsOf(err) == nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestPushesAreBounded(t *testing.T) {
	p := newPrograms(t, misbehave)
	fill := func(tenant string) (n int) {
		for ; n <= adminPushes; n++ {
			if _, err := p.Push(&api.MetricPush{Name: fmt.Sprint("n", n), Value: new(1.0), Service: "s", ID: tenant}, tenant); err != nil {
				break
			}
		}
		return n
	}
	for i := range allTenantsPushes / tenantPushes {
		if n := fill(fmt.Sprint("t", i)); n != tenantPushes {
			t.Fatalf("tenant %d has %d series", i, n)
		}
	}
	if late, again, admins := fill("late"), fill("t0"), fill(""); late != 0 || again != tenantPushes || admins != adminPushes {
		t.Errorf("when the tenants' room is full: %d new, %d changed, %d of admins", late, again, admins)
	}
	p.now = p.now.Add(api.DefaultMetricTTL.Std())
	if n := fill("late"); n != tenantPushes {
		t.Errorf("after the others have expired: %d series", n)
	}
}
