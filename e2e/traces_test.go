package e2e

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/tenement-fleet/tenement/api"
)

// span is a received span. The names of its fields are those of OTLP/JSON.
type span struct {
	TraceID, SpanID, ParentSpanID, TraceState, Name string

	Start uint64 `json:"startTimeUnixNano,string"`
	End   uint64 `json:"endTimeUnixNano,string"`

	attributes map[string]string // with those of its resource
}

// collector receives OTLP/HTTP: protobuf from servers that know its key, and JSON from the program.
type collector struct {
	mu    sync.Mutex
	spans []span
	raw   strings.Builder
}

func (c *collector) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	body, err := io.ReadAll(r.Body)
	c.raw.Write(body)
	switch {
	case err != nil:
	case r.Header.Get("Content-Type") == "application/json":
		var in struct {
			ResourceSpans [1]struct{ ScopeSpans [1]struct{ Spans []span } }
		}
		err = json.Unmarshal(body, &in)
		c.spans = append(c.spans, in.ResourceSpans[0].ScopeSpans[0].Spans...)
	case r.URL.Path != "/v1/traces" || r.Header.Get("X-Key") != "sesame":
		err = fmt.Errorf("wrong key, or path %s", r.URL.Path)
	default:
		err = c.addProtobuf(body)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
	}
}

func (c *collector) addProtobuf(body []byte) error {
	var in tracepb.TracesData // the same on the wire as an export request
	err := proto.Unmarshal(body, &in)
	for _, rs := range in.GetResourceSpans() {
		for _, s := range rs.GetScopeSpans()[0].GetSpans() {
			out := span{
				hex.EncodeToString(s.GetTraceId()), hex.EncodeToString(s.GetSpanId()), hex.EncodeToString(s.GetParentSpanId()),
				s.GetTraceState(), s.GetName(), s.GetStartTimeUnixNano(), s.GetEndTimeUnixNano(),
				map[string]string{},
			}
			for _, kv := range slices.Concat(rs.GetResource().GetAttributes(), s.GetAttributes()) {
				out.attributes[kv.GetKey()] = kv.GetValue().GetStringValue()
			}
			c.spans = append(c.spans, out)
		}
	}
	return err
}

// trace returns the spans of a trace by "host.name/name".
func (c *collector) trace(id string) map[string]span {
	c.mu.Lock()
	defer c.mu.Unlock()
	out := map[string]span{}
	for _, s := range c.spans {
		if s.TraceID == id {
			out[s.attributes["host.name"]+"/"+s.Name] = s
		}
	}
	return out
}

// checkWakeTrace waits for the spans of a request that server a has passed on to a sleeper on server b.
func checkWakeTrace(t *testing.T, c *collector, id, caller, a, b string) {
	t.Helper()
	parents := map[string]string{
		a + "GET py": "", a + "pass on": a + "GET py", b + "GET py": a + "pass on", b + "wake": b + "GET py", b + "first byte": b + "GET py",
		b + "queued": b + "wake", b + "starting": b + "wake", b + "ready": b + "wake", "/python": b + "first byte",
	}
	var got map[string]span
	until(t, patience, func() error {
		if got = c.trace(id); !slices.Equal(slices.Sorted(maps.Keys(got)), slices.Sorted(maps.Keys(parents))) {
			return fmt.Errorf("the trace has %q", slices.Sorted(maps.Keys(got)))
		}
		return nil
	})
	got[""] = span{SpanID: caller}
	for name, parent := range parents {
		if s := got[name]; s.ParentSpanID != got[parent].SpanID || s.Start < got[parent].Start || s.End < s.Start || s.TraceState != "a=b" {
			t.Errorf("%s is no child of %q: %+v", name, parent, s)
		}
	}
	order := []string{"queued", "starting", "ready", "first byte"}
	for i, name := range order[1:] {
		if got[b+name].Start < got[b+order[i]].End {
			t.Errorf("%s begins before %s has ended", name, order[i])
		}
	}
	for key, want := range map[string]string{
		"service.name": "edge", "team": "ops", "http.request.method": "GET", "url.path": "/page", "server.address": "a.py.localhost", "tenement.instance": "py:a",
	} {
		if have := got[a+"GET py"].attributes[key]; have != want {
			t.Errorf("%s is %q, want %q", key, have, want)
		}
	}
}

func TestTraceThroughTwoServers(t *testing.T) {
	t.Parallel()
	need(t, "python3")
	python, err := exec.Command("python3", "-c", "import sys; print(sys.executable, end='')").Output()
	program, absErr := filepath.Abs("testdata/traced.py")
	if err != nil || absErr != nil {
		t.Fatal(err, absErr)
	}
	c := new(collector)
	srv := httptest.NewServer(c)
	t.Cleanup(srv.Close)
	f := newFleet(t, 2, fmt.Sprintf("[service.py]\ncommand = %q\nargs = [%q]\nisolation = 'process'\nstartup_timeout = 60\nenv.COLLECTOR = %q\n", python, program, srv.URL))
	for _, s := range f.nodes {
		s.env = append(cleanEnv(), "TENEMENT_DATA_DIR="+s.dataDir, "TENEMENT_ACCESS_LOG="+s.dataDir+".log", "TENEMENT_ACCESS_LOG_FORMAT=json",
			"OTEL_EXPORTER_OTLP_ENDPOINT="+srv.URL, "OTEL_EXPORTER_OTLP_HEADERS=x-key=sesame", "OTEL_SERVICE_NAME=edge", "OTEL_RESOURCE_ATTRIBUTES=team=ops",
			"OTEL_TRACES_SAMPLER=parentbased_always_off")
	}
	f.start()
	first, second := f.nodes[1], f.nodes[0]
	second.put("/api/instances/py:a", api.Instance{Desired: api.DesiredRunning})
	a, b := "n2/", "n1/"
	if owner, _ := f.owners(first, "py:a"); owner["py:a"] == first {
		first, second, a, b = second, first, b, a
	}
	second.put("/api/instances/py:a", api.Instance{Desired: api.DesiredAsleep})
	first.waitState("py:a", api.StateAsleep)

	const id, caller = "4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7"
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://a.py.localhost/page?password=private", nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Header = http.Header{"Traceparent": {"00-" + id + "-" + caller + "-01"}, "Tracestate": {"a=b"}, "Cookie": {"private"}, "Authorization": {"private"}}
	res, err := first.client.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if body, err := io.ReadAll(res.Body); string(body) != "variables: []" {
		t.Fatalf("got %q, %v", body, err)
	}
	checkWakeTrace(t, c, id, caller, a, b)

	f.each(f.nodes, (*ten).interrupt)
	srv.Close()
	if strings.Contains(c.raw.String(), "private") || strings.Contains(first.logs.String()+second.logs.String(), "sesame") {
		t.Error("a secret has reached a span or a log")
	}
	for s, want := range map[*ten]int{first: 1, second: 0} {
		if log, err := os.ReadFile(s.dataDir + ".log"); err != nil || strings.Count(string(log), `"trace_id":"`+id) != want {
			t.Errorf("want the request %d times in the access log of %s: %s, %v", want, s.host, log, err)
		}
	}
}

// Each request has one line, although two processes serve and write for a while.
func TestAccessLogAcrossUpgrade(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "access.log")
	s := startTen(t, fmt.Sprintf("[settings]\naccess_log = %q\n[instances]\napp = ['a']\n", path)+fleetConfig())
	var sent int
	var stop atomic.Bool
	var wg sync.WaitGroup
	ask := func() {
		if status, _, err := s.try("GET", "a.app.localhost", fmt.Sprintf("/?n=%d", sent), ""); status != http.StatusOK {
			t.Errorf("request %d: %d, %v", sent, status, err)
			stop.Store(true)
		}
		sent++
	}
	ask()
	wg.Go(func() {
		for !stop.Load() && sent < 5000 { // fewer than the log's queue holds
			ask()
		}
	})
	_, stderr, code := s.exec("upgrade")
	stop.Store(true)
	wg.Wait()
	if code != 0 {
		t.Fatal(stderr)
	}
	ask()
	until(t, patience, func() error {
		log, err := os.ReadFile(path)
		seen := map[string]int{}
		for line := range strings.Lines(string(log)) {
			if f := strings.Fields(line); len(f) > 9 && f[0] == "a.app.localhost:80" && f[1] == "127.0.0.1" && f[9] == "200" {
				seen[f[7]]++
			}
		}
		for n := range sent {
			if got := seen[fmt.Sprintf("/?n=%d", n)]; got != 1 {
				return fmt.Errorf("request %d of %d has %d lines: %w", n, sent, got, err)
			}
		}
		return nil
	})
}
