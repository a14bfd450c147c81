package proxy

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"golang.org/x/net/http/httpguts"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/lane"
	"github.com/tenement-fleet/tenement/proxy/route"
	"github.com/tenement-fleet/tenement/proxy/upstream"
	"github.com/tenement-fleet/tenement/proxy/visit"
)

// The bounds of retries.
const (
	maxDials   = 3 // further connections when none could be made: nothing was sent
	maxCrashes = 1 // further instances when one turns out to be down
	// retireTime is how long the next attempt waits for the agent to retire a failed backend,
	// before it goes to the same one.
	retireTime = 500 * time.Millisecond
)

// call is one request on its way to an instance and back.
type call struct {
	p       *Proxy
	w       http.ResponseWriter
	lane    *lane.Writer // w, if it is one
	r       *http.Request
	route   *route.Route   // stored; nil if the host names the service
	service *route.Service // nil until a stored route has chosen
	spec    *api.Service   // of service
	metrics *serviceMetrics
	id      string // X-Request-Id
	began   time.Time
	visit   *visit.Visit // nil unless the request is logged or traced

	target *route.Target // the one instance that the host names; nil for weighted traffic

	among  *route.Among // see [route.Match]
	caller *api.Ref

	chosen  *route.Target // last
	claimed *route.Target // of the present attempt
	backend *route.Backend

	peer     bool    // another node passed the request on to this one
	passOn   bool    // the present attempt passes it on to another node
	passedTo api.Ref // the instance there

	upgrade    bool // asks for WebSocket
	grpc       bool // goes to the backend over HTTP/2
	hasBody    bool
	whole      []byte // the body, if it has arrived with the head
	expects    bool   // the client waits for 100 Continue before it sends the body
	replayable bool   // may be sent twice
	repeated   bool   // was sent twice, or is about to be

	holdEnd time.Time // when holding ends; zero until first held
	woken   bool
	failed  *route.Backend // the last attempt failed on it
	avoid   *route.Target  // the instance of failed
	moved   *atomic.Uint64 // counts pieces of bodies for the present backend
	status  int            // of the response, once its head is written
	sent    bool           // part of the body was read from the client: never send again
	cut     *bool          // set once this proxy stopped reading from the client: whether the client was gone then

	picker func(avoid *route.Target) *route.Target // see [Destination.Pick]
}

// forward forwards a request that belongs to a service. A request from a peer only goes to an
// instance of this node.
func (p *Proxy) forward(w http.ResponseWriter, r *http.Request, m route.Match, peer bool) {
	c := call{
		p: p, w: w, r: r, route: m.Route, service: m.Service, target: m.Target, peer: peer,
		metrics: p.passedOn, id: requestID(r.Header), began: p.now(), among: m.Among, caller: m.Caller,
	}
	switch {
	case m.Route != nil:
		c.metrics = p.unknown // until it has chosen
	case !peer:
		c.metrics = m.Service.Attached(p.metrics.open).(*serviceMetrics)
	}
	if m.Service != nil {
		if c.spec = m.Service.Spec(); c.spec == nil { // deleted since it was matched
			p.fail(w, r, &failure{status: http.StatusNotFound, text: textUnknownHost})
			return
		}
	}
	c.classify()
	c.metrics.inFlight.Inc()
	defer func() { c.metrics.inFlight.Dec() }()
	if p.observer != nil {
		c.observe()
	}
	err := c.prepare(m)
	if err == nil {
		err = c.run()
	}
	if c.visit != nil {
		c.conclude(err)
	}
	c.finish(err)
}

// classify finds out what kind of exchange the request wants.
func (c *call) classify() {
	r := c.r
	c.hasBody = r.ContentLength != 0 && r.Body != nil && r.Body != http.NoBody
	c.upgrade = wantsWebSocket(r)
	c.grpc = isGRPC(r.Header)
	if body, ok := r.Body.(*lane.Body); ok && !c.grpc {
		c.whole = body.Bytes()
	}
	if c.lane, _ = c.w.(*lane.Writer); c.lane != nil && !c.grpc { // net/http's client may keep a request
		c.lane.Recycle()
	}
	c.expects = c.hasBody && httpguts.HeaderValuesContainsToken(r.Header["Expect"], "100-continue")
	if c.peer {
		c.expects = c.expects && r.Header.Get(headerExpects) != ""
	}
	switch r.Method {
	case http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodPut, http.MethodDelete:
		c.replayable = !c.hasBody
	}
}

// wantsWebSocket reports whether a request asks to switch to WebSocket. A server may ignore any other
// protocol that Upgrade offers and go on in HTTP/1.1; in HTTP/1.0 it must (RFC 9110, 7.8).
func wantsWebSocket(r *http.Request) bool {
	offered := r.Header["Upgrade"]
	return len(offered) > 0 && r.ProtoAtLeast(1, 1) && httpguts.HeaderValuesContainsToken(offered, "websocket") &&
		httpguts.HeaderValuesContainsToken(r.Header["Connection"], "upgrade")
}

// prepare refuses requests that can't be forwarded, and creates a missing instance if its service
// wants that.
func (c *call) prepare(m route.Match) error {
	switch {
	case c.upgrade && (c.hasBody || c.r.Method != http.MethodGet):
		return &failure{status: http.StatusBadRequest, text: textBadRequest}
	case m.Kind == route.Direct && m.Target == nil:
		return c.create(api.Ref{Service: m.Service.Name(), ID: m.ID})
	}
	return nil
}

// create declares the instance that the host names, if its service wants that.
func (c *call) create(ref api.Ref) error {
	if !c.spec.SpawnOnRequest || c.p.creates == nil {
		return &failure{status: http.StatusNotFound, text: textNoInstance}
	}
	if err := c.mayCreate(ref); err != nil {
		return err
	}
	ctx, cancel := context.WithDeadline(c.r.Context(), c.holdLimit())
	defer cancel()
	err := c.p.creates.Wait(ctx, ref, time.Until(c.holdLimit()))
	if err == nil {
		c.target, err = c.p.router.Await(ctx, ref)
	}
	switch {
	case err == nil:
		return nil
	case c.gone():
		return errClientGone
	case errors.Is(err, context.DeadlineExceeded):
		return &failure{status: http.StatusGatewayTimeout, text: textTimeout, cause: err}
	default:
		return held(err)
	}
}

// run finds a backend and exchanges the request with it, again while that is safe.
func (c *call) run() error {
	dials := 0
	for {
		target, backend, err := c.acquire()
		if err != nil {
			return err
		}
		err = c.attempt(target, backend)
		if err != nil && c.unanswered(err) {
			backend.Count(true)
		}
		switch {
		case err == nil, c.status != 0, c.sent, c.gone():
			return err
		case c.unreached(backend, err):
		case errors.Is(err, upstream.ErrNotSent) && dials < maxDials && !isTimeout(err):
			dials++
		case c.mayRepeat(err):
		default:
			return err
		}
		c.p.metrics.retries.Inc()
		if c.avoid = target; backend.Peer == nil {
			c.failed = backend
		}
	}
}

// unanswered reports whether an attempt failed because the program gave no answer.
func (c *call) unanswered(err error) bool {
	if c.status != 0 || c.gone() || errors.Is(err, errClientGone) || errors.Is(err, upstream.ErrNotSent) {
		return false
	}
	status := failureOf(err).status
	return status == http.StatusBadGateway || status == http.StatusGatewayTimeout
}

// mayRepeat reports whether a request that got no answer is sent once more. It is not sent a third
// time, because the request itself may crash the program.
func (c *call) mayRepeat(err error) bool {
	if !errors.Is(err, upstream.ErrNoResponse) || !c.replayable || c.repeated {
		return false
	}
	c.repeated = true
	return true
}

// attempt exchanges the request with one claimed backend.
func (c *call) attempt(target *route.Target, backend *route.Backend) error {
	defer func() { target.Release(backend, c.p.now()) }()
	pool := backend.Attached(c.p.openPool).(*upstream.Pool)
	c.claimed, c.backend, c.moved = target, backend, &backend.Moved
	var deadline time.Time
	if c.passOn = backend.Peer != nil; c.passOn {
		deadline, c.passedTo = c.peerDeadline(), target.Ref()
	} else {
		deadline = time.Now().Add(c.spec.RequestTimeout.Std())
	}
	if c.visit != nil {
		c.noteAttempt()
	}
	if c.grpc {
		return c.exchangeHTTP2(pool)
	}
	conn, err := pool.Get(c.r.Context(), deadline, !c.replayable || c.repeated)
	if err != nil {
		return err
	}
	pooled := conn.Reused()
	err = c.exchange(conn, deadline)
	if !pooled || c.sent || c.gone() || !errors.Is(err, upstream.ErrNotSent) && !c.mayRepeat(err) {
		return err
	}
	// The backend had closed the pooled connection. That is normal: the request goes over a new
	// one.
	if conn, err = pool.Dial(c.r.Context(), deadline); err != nil {
		return err
	}
	return c.exchange(conn, deadline)
}

// finish counts the request, and answers it if it has no answer yet.
func (c *call) finish(err error) {
	if err == nil {
		c.metrics.count(c.status)
		return
	}
	if errors.Is(err, errClientGone) || c.gone() {
		c.metrics.count(statusClientGone)
		// Nobody reads an answer. Aborting the handler keeps net/http from writing one.
		panic(http.ErrAbortHandler)
	}
	f := failureOf(err)
	c.log(f)
	if c.status != 0 {
		// Half of the answer is sent. Only breaking off tells the client that it is not whole.
		c.metrics.count(c.status)
		panic(http.ErrAbortHandler)
	}
	c.metrics.count(f.status)
	c.countStandIn(f.status)
	if errors.Is(err, errMovedOn) {
		c.w.Header().Set(headerMoved, "1")
	}
	dismissBody(c.w, c.r)
	writePage(c.w, c.r, f, c.id, c.p.advice(c.r, f, c.peer))
}

// gone reports whether the client has left. When this proxy stops reading from the client, net/http
// takes that for a client that left and cancels the request's context; then cut knows.
func (c *call) gone() bool {
	if c.cut != nil {
		return *c.cut
	}
	return c.r.Context().Err() != nil
}

// failureOf turns any error into a failure.
func failureOf(err error) *failure {
	if f, ok := errors.AsType[*failure](err); ok {
		return f
	}
	if isTimeout(err) {
		return &failure{status: http.StatusGatewayTimeout, text: textTimeout, cause: err}
	}
	if api.IsShortage(err) { // not the program's fault
		return &failure{status: http.StatusServiceUnavailable, text: textUnavailable, retryAfter: retryHeld, cause: err}
	}
	return &failure{status: http.StatusBadGateway, text: textBadGateway, cause: err}
}

func isTimeout(err error) bool {
	t, ok := errors.AsType[net.Error](err)
	return ok && t.Timeout()
}

// maxMethod is how many bytes of a method are logged: a client may send one of 32 KB.
const maxMethod = 16

// log tells the operator why a request failed; the client is not told.
func (c *call) log(f *failure) {
	level := slog.LevelDebug
	switch f.status {
	case http.StatusBadGateway, http.StatusGatewayTimeout:
		level = slog.LevelWarn
	case http.StatusServiceUnavailable:
		level = slog.LevelInfo
	}
	if !c.p.logLimit.Allow() {
		c.p.metrics.unlogged.Inc()
		return
	}
	service, instance := "", ""
	if c.service != nil {
		service = c.service.Name()
	}
	if c.target != nil {
		instance = c.target.Ref().ID
	}
	c.p.log.LogAttrs(c.r.Context(), level, "request failed",
		slog.Int("status", f.status), slog.String("service", service), slog.String("instance", instance),
		slog.String("method", c.r.Method[:min(len(c.r.Method), maxMethod)]), slog.String("request_id", c.id), slog.String("reason", f.Error()))
}

// drainTime is how long the rest of an unwanted body is still read, so that the client sees the
// answer before the connection closes.
const drainTime = time.Second

// dismissBody prepares an answer before the request's body was read, which may never come. The
// connection ends soon after the answer.
func dismissBody(w http.ResponseWriter, r *http.Request) {
	if r.ContentLength == 0 || r.ProtoMajor != 1 {
		return
	}
	w.Header().Set("Connection", "close")
	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(drainTime)) // a writer without deadlines has no slow client
}
