package proxy

import (
	"cmp"
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/proxy/route"
	"github.com/tenement-fleet/tenement/proxy/visit"
)

// headerTraced tells another node that this one traces the request. A client can set the flag of
// traceparent, but not this field.
const headerTraced = "Tenement-Traced"

// Logged returns a handler that tells the observer's Log of each request to h. The handler h leads to the
// Proxy, and may answer some requests itself. Without a Log, Logged returns h.
func (p *Proxy) Logged(h http.Handler) http.Handler {
	if p.observer == nil || p.observer.Log == nil {
		return h
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		rec := &recorder{ResponseWriter: w, head: r.Method == http.MethodHead}
		p.describe(&rec.visit, r, false, p.now())
		returned := false
		p.observing.Add(1)
		defer func() { // also when the handler aborts
			defer p.observing.Add(-1)
			rec.finish(returned, p.now())
			p.observer.Log(&rec.visit)
		}()
		h.ServeHTTP(rec, r)
		returned = true
	})
}

// AwaitObserved returns when the observer has seen the end of every request, or after limit. The tunnels
// that Close ends take a moment.
func (p *Proxy) AwaitObserved(limit time.Duration) {
	for end := time.Now().Add(limit); p.observing.Load() > 0 && time.Now().Before(end); {
		time.Sleep(time.Millisecond)
	}
}

// describe notes what a request says.
func (p *Proxy) describe(v *visit.Visit, r *http.Request, peer bool, began time.Time) {
	*v = visit.Visit{
		Peer: peer, Began: began, Method: r.Method, Host: r.Host, Proto: r.Proto,
		Referer: r.Referer(), UserAgent: r.UserAgent(), Caller: visit.ParentOf(r.Header),
	}
	v.Path, v.Query, _ = strings.Cut(requestTarget(r), "?")
	if peer {
		v.Scheme = cmp.Or(r.Header.Get("X-Forwarded-Proto"), "http")
	} else {
		v.Scheme, v.Client = p.trace(r).proto, p.clientAddr(r)
	}
}

// recorder counts what is sent to a client.
type recorder struct {
	http.ResponseWriter
	visit     visit.Visit
	status    int
	head      bool // net/http discards the body
	forwarded bool
}

// WriteHeader implements http.ResponseWriter.
func (r *recorder) WriteHeader(status int) {
	if r.status == 0 && (status >= http.StatusOK || status == http.StatusSwitchingProtocols) {
		r.status = status
	}
	r.ResponseWriter.WriteHeader(status)
}

// Write implements http.ResponseWriter.
func (r *recorder) Write(b []byte) (int, error) {
	r.status = cmp.Or(r.status, http.StatusOK)
	n, err := r.ResponseWriter.Write(b)
	if !r.head {
		r.visit.Bytes += int64(n)
	}
	return n, err
}

// Flush implements http.Flusher.
func (r *recorder) Flush() { _ = r.FlushError() }

// FlushError is Flush for [http.ResponseController].
func (r *recorder) FlushError() error {
	r.status = cmp.Or(r.status, http.StatusOK)
	return http.NewResponseController(r.ResponseWriter).Flush()
}

// Unwrap is for [http.ResponseController].
func (r *recorder) Unwrap() http.ResponseWriter { return r.ResponseWriter }

func (r *recorder) finish(returned bool, now time.Time) {
	v := &r.visit
	unanswered := visit.StatusGone
	if returned {
		unanswered = http.StatusOK // net/http sends that
	}
	v.Status, v.Ended = cmp.Or(r.status, v.Status, unanswered), now
	if !r.forwarded { // a query for ten itself may hold a secret
		v.ID, v.Query = r.Header().Get("X-Request-Id"), ""
		v.Referer, _, _ = strings.Cut(v.Referer, "?")
	}
}

// observe gives a request its Visit. One that is neither logged nor traced gets none, and allocates
// nothing more.
func (c *call) observe() {
	if rec, ok := c.w.(*recorder); ok {
		c.visit, rec.forwarded = &rec.visit, true
		basic := http.Request{Header: http.Header{"Authorization": c.r.Header[headerConsumed]}}
		c.visit.User, _, _ = basic.BasicAuth()
	}
	if t := c.p.observer.Tracer; t != nil && (c.peer && c.r.Header[headerTraced] != nil || t.Sample(c.r.Header, c.peer, c.began)) {
		c.startTrace()
	}
}

func (c *call) startTrace() {
	if c.visit == nil {
		c.visit = new(visit.Visit)
		c.p.describe(c.visit, c.r, c.peer, c.began)
	}
	c.visit.StartTrace(c.r.Header)
	c.p.observing.Add(1)
}

func (c *call) traced() bool { return c.visit != nil && c.visit.Traced() }

// awaitObserved waits for a wake, and notes what the wait was spent on.
func (c *call) awaitObserved(target *route.Target, limit time.Duration) error {
	if c.p.observer == nil {
		return c.p.wakes.Wait(c.r.Context(), target.Ref(), limit)
	}
	t, held := c.p.observer.Tracer, c.p.now()
	if t != nil && !c.woken && !c.traced() && target.Here() && t.SampleWake(held) {
		c.startTrace()
	}
	err := c.p.wakes.Wait(c.r.Context(), target.Ref(), limit)
	if v := c.visit; v != nil {
		v.Instance, v.Held, v.Released, v.WakeFailed = target.Ref(), cmp.Or(v.Held, held), c.p.now(), err != nil && !c.gone()
		if v.Traced() {
			v.Phases = t.Phases(v.Instance, v.Held)
		}
	}
	return err
}

// noteAttempt notes that the request is about to be sent.
func (c *call) noteAttempt() {
	v := c.visit
	v.Instance, v.PassedOn, v.Sent = c.claimed.Ref(), c.passOn, c.p.now()
	v.Attempts++
}

// conclude notes the outcome as finish is about to tell it, and hands a traced request over.
func (c *call) conclude(err error) {
	v := c.visit
	v.ID, v.Status, v.Ended = c.id, c.status, c.p.now()
	switch {
	case v.Instance != api.Ref{}:
	case c.target != nil:
		v.Instance = c.target.Ref()
	case c.service != nil:
		v.Instance.Service = c.service.Name()
	}
	switch {
	case err == nil:
	case errors.Is(err, errClientGone) || c.gone():
		v.Status = cmp.Or(c.status, visit.StatusGone)
	case c.status != 0:
		v.Broken = true
	default:
		v.Status = failureOf(err).status
	}
	if v.Traced() {
		c.p.observer.Tracer.Record(v)
		c.p.observing.Add(-1)
	}
}
