package proxy

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/time/rate"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/keylock"
	"github.com/tenement-fleet/tenement/internal/password"
	"github.com/tenement-fleet/tenement/proxy/front"
	"github.com/tenement-fleet/tenement/proxy/guard"
	"github.com/tenement-fleet/tenement/proxy/route"
	"github.com/tenement-fleet/tenement/proxy/stream"
	"github.com/tenement-fleet/tenement/proxy/upstream"
	"github.com/tenement-fleet/tenement/proxy/visit"
	"github.com/tenement-fleet/tenement/proxy/wake"
)

// DefaultQueueAllowance is how long a request may be held beyond its service's
// startup_timeout, for starts that queue behind others and for restart backoff.
const DefaultQueueAllowance = 20 * time.Second

// The bounds of logging failed requests. A client can cause any number of them, and the log must not
// fill the disk.
const (
	logRate  = 20 // lines a second
	logBurst = 200
)

// Waker brings an instance up.
type Waker interface {
	// Wake returns when the instance's gate is open, or an *api.Error that says why it
	// is not.
	Wake(ctx context.Context, ref api.Ref) error
}

// Creator declares an instance for the first request to its host.
type Creator interface {
	// Create returns when the instance is declared. It enforces max_instances.
	Create(ctx context.Context, ref api.Ref) error
}

// Config is what a Proxy needs. Router, Waker and Local must be set.
type Config struct {
	Router *route.Router
	Waker  Waker
	// Creator serves spawn_on_request; nil turns it off.
	Creator Creator
	// Local serves the node's own hosts.
	Local      http.Handler
	Logger     *slog.Logger          // slog.Default when nil
	Registerer prometheus.Registerer // a fresh registry when nil
	Now        func() time.Time      // time.Now when nil

	// TrustedProxies are the networks whose X-Forwarded and Forwarded fields are believed.
	TrustedProxies []netip.Prefix

	// QueuePerInstance and QueueTotal bound the requests held for sleeping instances;
	// QueueAllowance bounds how long, beyond startup_timeout. 0 means the default.
	QueuePerInstance int
	QueueTotal       int
	QueueAllowance   time.Duration
	// PauseLimit bounds how long a paused route holds a request. It holds as many as a sleeping
	// instance. 0 means the default.
	PauseLimit time.Duration

	// Upstream bounds the connections kept to each instance.
	Upstream upstream.Config
	// Peers reaches the other nodes; nil while there are none.
	Peers Peers
	// Observer looks at finished requests; nil if nobody does. See also [Proxy.Logged].
	Observer *visit.Observer
	// Streams holds the TCP connections that [Proxy.Carry] joins; its owner closes it. Nil makes one
	// without bounds.
	Streams *stream.Set
}

// Proxy is the handler of a node's public port.
type Proxy struct {
	router    *route.Router
	wakes     *wake.Queue
	creates   *wake.Queue // nil: requests create no instances
	created   creations
	pauses    *wake.Queue // of paused routes, by name
	passwords *guard.Checker
	local     http.Handler
	log       *slog.Logger
	now       func() time.Time
	trusted   []netip.Prefix
	allowance time.Duration
	upstream  upstream.Config
	peers     Peers
	streams   *stream.Set
	openPool  func(api.Endpoint) io.Closer
	logLimit  *rate.Limiter
	metrics   *metrics
	unknown   *serviceMetrics
	passedOn  *serviceMetrics // of requests from peers, which count them by service

	noPeerWakes atomic.Bool // see RefusePeerWakes

	pauseLimit time.Duration

	probing keylock.Locks[*route.Backend] // see awaitReady

	observer  *visit.Observer
	observing atomic.Int64 // requests whose end the observer has yet to see

	ctx    context.Context // ends with the proxy, and ends the tunnels
	cancel context.CancelFunc
}

// New returns a Proxy. Close frees it.
func New(cfg Config) (*Proxy, error) {
	if cfg.Router == nil || cfg.Waker == nil || cfg.Local == nil {
		return nil, errors.New("make proxy: Router, Waker and Local must be set")
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.Default()
	}
	if cfg.Registerer == nil {
		cfg.Registerer = prometheus.NewRegistry()
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.QueueAllowance <= 0 {
		cfg.QueueAllowance = DefaultQueueAllowance
	}
	if cfg.PauseLimit <= 0 {
		cfg.PauseLimit = DefaultPauseLimit
	}
	p := &Proxy{
		router: cfg.Router, local: cfg.Local, log: cfg.Logger, now: cfg.Now,
		logLimit: rate.NewLimiter(logRate, logBurst),
		trusted:  cfg.TrustedProxies, allowance: cfg.QueueAllowance,
		upstream: cfg.Upstream, peers: cfg.Peers, observer: cfg.Observer,
		pauseLimit: cfg.PauseLimit,
		passwords:  guard.NewChecker(password.Matches),
		pauses:     wake.New(wake.Config{Start: resumed(cfg.Router), PerInstance: cfg.QueuePerInstance, Total: cfg.QueueTotal}),
		wakes:      wake.New(wake.Config{Start: wakeClosed(cfg.Router, cfg.Waker), PerInstance: cfg.QueuePerInstance, Total: cfg.QueueTotal}),
	}
	if p.streams = cfg.Streams; p.streams == nil {
		p.streams = stream.NewSet(stream.Config{})
	}
	p.openPool = func(ep api.Endpoint) io.Closer { return upstream.NewPool(ep, p.poolConfig(ep)) }
	var err error
	if p.metrics, err = newMetrics(cfg.Registerer, cfg.Router, func() float64 { return float64(p.wakes.Waiting() + p.pauses.Waiting()) }); err != nil {
		return nil, err
	}
	p.unknown, p.passedOn = p.metrics.of(noService), p.metrics.of(peerService)
	if cfg.Creator != nil {
		p.creates = wake.New(wake.Config{Start: cfg.Creator.Create, PerInstance: cfg.QueuePerInstance, Total: cfg.QueueTotal})
	}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	return p, nil
}

// wakeClosed wakes an instance unless its gate is open by now: a request that saw the gate closed may
// arrive after the start that it would have joined has ended.
func wakeClosed(router *route.Router, waker Waker) func(context.Context, api.Ref) error {
	return func(ctx context.Context, ref api.Ref) error {
		if router.IsOpen(ref) {
			return nil
		}
		return waker.Wake(ctx, ref)
	}
}

// AwaitWakes returns when no request waits for an instance, or with ctx's cause. Then a successor can
// take over the instances.
func (p *Proxy) AwaitWakes(ctx context.Context) error {
	if p.creates != nil {
		if err := p.creates.AwaitEmpty(ctx); err != nil {
			return err
		}
	}
	return p.wakes.AwaitEmpty(ctx)
}

// Close ends every held request and every upgraded connection.
func (p *Proxy) Close() {
	p.cancel()
	p.wakes.Close()
	p.pauses.Close()
	if p.creates != nil {
		p.creates.Close()
	}
}

// ServeHTTP implements http.Handler.
func (p *Proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodConnect || r.Method == http.MethodTrace {
		p.fail(w, r, &failure{status: http.StatusMethodNotAllowed, text: textMethod})
		return
	}
	if len(r.TransferEncoding) > 0 && front.SawContentLength(r.Context()) {
		// The request has chunks and a length. net/http went by the chunks, as it should, but
		// another proxy may have gone by the length. So this connection takes no more requests.
		w.Header().Set("Connection", "close")
	}
	m, err := p.awaitRoute(r)
	if err != nil {
		p.fail(w, r, err)
		return
	}
	switch m.Kind {
	case route.Local:
		p.local.ServeHTTP(w, r)
	case route.Direct, route.Weighted, route.Routed:
		p.forward(w, r, m, false) //nolint:contextcheck // the request carries it
	default:
		p.fail(w, r, &failure{status: http.StatusNotFound, text: textUnknownHost})
	}
}

// fail ends a request that has reached no service: with the page of a *failure, or without an answer
// if the client has gone.
func (p *Proxy) fail(w http.ResponseWriter, r *http.Request, err error) {
	f, ok := errors.AsType[*failure](err)
	if !ok {
		p.unknown.count(statusClientGone)
		panic(http.ErrAbortHandler)
	}
	p.unknown.count(f.status)
	dismissBody(w, r)
	writePage(w, r, f, requestID(r.Header), p.advice(r, f, false))
}
