package proxy

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"testing"
	"time"

	"github.com/coder/websocket"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/proxy/traces"
	"github.com/tenement-fleet/tenement/proxy/visit"
)

const (
	sampledParent   = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
	unsampledParent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-00"
)

// keptTraces samples as the product does, and keeps the requests instead of sending them.
type keptTraces struct {
	*traces.Tracer
	visits chan visit.Visit
}

func (k keptTraces) Record(v *visit.Visit) { k.visits <- *v }

func keepTraces(t *testing.T, s traces.Sampling) keptTraces {
	tr, err := traces.Open(t.Context(), traces.Config{
		Endpoint: "http://127.0.0.1:0", Sampling: s, Logger: slog.New(slog.DiscardHandler), Registerer: prometheus.NewRegistry(),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(tr.Close)
	return keptTraces{tr, make(chan visit.Visit, 16)}
}

func nextVisit(t *testing.T, visits <-chan visit.Visit) visit.Visit {
	t.Helper()
	select {
	case v := <-visits:
		return v
	case <-time.After(time.Minute):
		t.Fatal("no request is observed")
		return visit.Visit{}
	}
}

func traceFields(w http.ResponseWriter, r *http.Request) {
	fmt.Fprint(w, r.Header["Traceparent"], r.Header["Tracestate"], r.Header[headerTraced])
}

func (g *rig) getTraced(parent string) string {
	r := g.request(http.MethodGet, "a.app.localhost/", nil)
	r.Header = http.Header{"Traceparent": {parent}, "Tracestate": {"a=b"}, headerTraced: {"1"}}
	_, body := g.do(r)
	return body
}

func TestTraceFieldsPassUntouched(t *testing.T) {
	k := keepTraces(t, traces.Sampling{ParentBased: true})
	for _, o := range []*visit.Observer{nil, {Tracer: k}} {
		g := newRig(t, func(c *Config) { c.Observer = o })
		g.serve("app:a", traceFields)
		for _, parent := range []string{sampledParent, unsampledParent, "nonsense"} {
			if got := g.getTraced(parent); got != "["+parent+"] [a=b] []" || len(k.visits) > 0 {
				t.Errorf("the program got %s; %d traced", got, len(k.visits))
			}
		}
	}
}

func TestWakeIsTracedAlone(t *testing.T) {
	k := keepTraces(t, traces.Sampling{ParentBased: true, Wakes: 100})
	g := newRig(t, func(c *Config) { c.Observer = &visit.Observer{Tracer: k} })
	ref, ep := g.declare("app:a", 100), g.backend(traceFields)
	g.get("a.app.localhost/")
	if v := nextVisit(t, k.visits); !v.WakeFailed || v.Status != http.StatusBadGateway || v.Attempts != 0 || v.Instance != ref {
		t.Errorf("a failed wake: %+v", v)
	}
	g.waker.set(func(context.Context, api.Ref) error {
		k.NotePhase(ref, "ready", time.Now(), time.Now())
		g.router.Open(ref, ep)
		return nil
	})
	got := g.getTraced(unsampledParent)
	v := nextVisit(t, k.visits)
	if got != "["+v.Trace.Next.String()+"] [a=b] []" || v.Trace.Next.Trace != v.Caller.Trace || len(v.Phases) != 1 || v.FirstByte.Before(v.Released) {
		t.Errorf("the program got %s: %+v", got, v)
	}
	if got := g.getTraced(unsampledParent); got != "["+unsampledParent+"] [a=b] []" {
		t.Errorf("once awake, the program got %s", got)
	}
}

// The second node follows the first node's decision. A client can't make that decision.
func TestPeerFollowsTheFirstNode(t *testing.T) {
	for asked := range 2 {
		rigs, _ := fleet(t, "one", "two")
		first, second := keepTraces(t, traces.Sampling{ParentBased: true, Asked: asked}), keepTraces(t, traces.Sampling{ParentBased: true})
		rigs["one"].proxy.observer, rigs["two"].proxy.observer = &visit.Observer{Tracer: first}, &visit.Observer{Tracer: second}
		rigs["two"].router.Open(everywhere(rigs, "app:a", "two"), rigs["two"].backend(traceFields))
		got, want := rigs["one"].getTraced(sampledParent), sampledParent
		if asked > 0 {
			a, b := nextVisit(t, first.visits), nextVisit(t, second.visits)
			if want = b.Trace.Next.String(); !a.PassedOn || !b.Peer || b.Caller != a.Trace.Next {
				t.Errorf("first %+v\nsecond %+v", a, b)
			}
		}
		if got != "["+want+"] [a=b] []" {
			t.Errorf("asked = %d: the program got %s, want %s", asked, got, want)
		}
	}
}

type nowhere http.Header

func (n nowhere) Header() http.Header       { return http.Header(n) }
func (nowhere) Write(b []byte) (int, error) { return len(b), nil }
func (nowhere) WriteHeader(int)             {}

func TestUntracedRequestsAllocateNoMore(t *testing.T) {
	allocations := func(o *visit.Observer, parent ...string) float64 {
		g := newRig(t, func(c *Config) { c.Observer = o })
		g.open("app:a", g.script(func(_ int, nc net.Conn, br *bufio.Reader) {
			for answer := []byte("HTTP/1.1 204 No Content\r\n\r\n"); ; {
				for line := answer; len(line) > 2; {
					var err error
					if line, err = br.ReadSlice('\n'); err != nil {
						return
					}
				}
				_, _ = nc.Write(answer)
			}
		}))
		h, w, r := g.proxy.Logged(g.proxy), nowhere{}, httptest.NewRequest(http.MethodGet, "/", nil)
		r.Host, r.Header["Traceparent"] = "a.app.localhost", parent
		if o == nil && h != http.Handler(g.proxy) {
			t.Error("a proxy without an observer is wrapped")
		}
		n := math.Inf(1)
		for range 100 { // the least, because other goroutines and emptied pools add some
			n = min(n, testing.AllocsPerRun(1, func() { clear(w); h.ServeHTTP(w, r) }))
		}
		if got := g.metric("tenement_proxy_requests_total", "code=2xx", "service=app"); got != 200 {
			t.Fatalf("%v requests were answered", got)
		}
		return n
	}
	off, o := allocations(nil), &visit.Observer{Tracer: keepTraces(t, traces.Sampling{Ratio: 1e-12, ParentBased: true, Wakes: 1})}
	for _, parent := range [][]string{nil, {unsampledParent}, {sampledParent}} {
		if got := allocations(o, parent...); got != off {
			t.Errorf("sampled out with %v: %v allocations, and %v without tracing", parent, got, off)
		}
	}
}

func TestLogged(t *testing.T) {
	visits := make(chan visit.Visit, 1)
	g := newRig(t, func(c *Config) {
		c.Observer = &visit.Observer{Log: func(v *visit.Visit) { visits <- *v }}
		c.TrustedProxies = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}
	})
	g.addr = g.listen(g.proxy.Logged(g.proxy))
	g.serve("app:v1", hello)
	g.serve("app:a", hello)
	g.guard("shop", "/", annOnly(t))
	for url, want := range map[string]string{
		"a.app.localhost/x?q": "200 app:a  q", "ann:sesame@shop.test/": "200 app:v1 ann ", "sesame:ann@shop.test/": "401 :  ",
		"b.app.localhost/": "404 app:  ", "unknown.test/": "404 :  ", "localhost/api?ticket=sesame": "200 :  ",
	} {
		r := g.request(http.MethodGet, url, nil)
		r.Header.Set("X-Forwarded-For", "10.9.9.9, 192.0.2.7")
		res, body := g.do(r)
		v := nextVisit(t, visits)
		got := fmt.Sprintf("%d %s:%s %s %s", v.Status, v.Instance.Service, v.Instance.ID, v.User, v.Query)
		if id := res.Header.Get("X-Request-Id"); got != want || v.Bytes != int64(len(body)) || v.Client.String() != "192.0.2.7" || id != "" && id != v.ID {
			t.Errorf("%s: got %q, want %q: %+v", url, got, want, v)
		}
	}

	g.serve("app:ws", echo)
	c, _, err := websocket.Dial(t.Context(), "ws://ws.app.localhost/", &websocket.DialOptions{HTTPClient: g.client})
	if err != nil {
		t.Fatal(err)
	}
	_ = c.Write(t.Context(), websocket.MessageText, []byte("12345"))
	if _, _, err := c.Read(t.Context()); err != nil {
		t.Fatal(err)
	}
	_ = c.CloseNow()
	if v := nextVisit(t, visits); v.Status != http.StatusSwitchingProtocols || v.Bytes != 2+5 {
		t.Errorf("WebSocket: %+v", v)
	}

	ctx, leave := context.WithCancel(t.Context())
	defer leave()
	g.serve("app:slow", func(_ http.ResponseWriter, r *http.Request) { leave(); <-r.Context().Done() })
	if _, err := g.client.Do(g.request(http.MethodGet, "slow.app.localhost/", nil).WithContext(ctx)); err == nil {
		t.Fatal("the request was answered")
	}
	if v := nextVisit(t, visits); v.Status != visit.StatusGone {
		t.Errorf("the client has left: %+v", v)
	}

	g.open("app:half", g.script(func(_ int, nc net.Conn, _ *bufio.Reader) {
		_, _ = io.WriteString(nc, "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhalf")
		_ = nc.Close()
	}))
	if res, err := g.client.Do(g.request(http.MethodGet, "half.app.localhost/", nil)); err == nil {
		_, _ = io.Copy(io.Discard, res.Body)
		res.Body.Close()
	}
	if v := nextVisit(t, visits); v.Status != http.StatusOK || !v.Broken || v.Bytes != 4 {
		t.Errorf("half an answer: %+v", v)
	}
}
