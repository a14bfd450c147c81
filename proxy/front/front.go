// Package front is the node's public port. It accepts connections, serves HTTP/1.1 and HTTP/2 on them
// within limits, and hands the port over to a successor without failing a request.
package front

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/tenement-fleet/tenement/internal/lane"
)

// The limits that are not configurable.
const (
	maxHeaderBytes = 32 << 10
	maxStreams     = 100
	maxFrameSize   = 16384
	// pingAfter is how long an HTTP/2 client may be silent before it is sent a ping.
	pingAfter = 30 * time.Second
)

// Defaults of a Config.
const (
	DefaultReadHeaderTimeout = 5 * time.Second
	DefaultIdleTimeout       = 2 * time.Minute
	DefaultGrace             = 2 * time.Second
	DefaultStallTimeout      = 2 * time.Minute
)

// Config is what a Server needs; only Handler must be set.
type Config struct {
	Handler http.Handler
	// TLS, when set, makes the port speak TLS with it.
	TLS    *tls.Config
	Logger *slog.Logger // slog.Default when nil

	// ReadHeaderTimeout bounds a request's head, IdleTimeout the wait for the next
	// request on a connection.
	ReadHeaderTimeout time.Duration
	IdleTimeout       time.Duration
	// StallTimeout bounds how long a client may take nothing of its answer.
	StallTimeout time.Duration
	// Bound is shared by the ports of a process; nil bounds nothing.
	Bound *Bound
	// Grace is how long a drain keeps idle connections open, so that their clients can learn from the
	// next response that they close.
	Grace time.Duration
	// NoLane leaves all requests to net/http; see package lane.
	NoLane bool

	patience time.Duration // for tests
}

// Server serves a port. Its methods may be called from several goroutines.
type Server struct {
	http  *http.Server
	tls   *tls.Config // or nil
	log   *slog.Logger
	grace time.Duration
	stall time.Duration
	bound *Bound
	inner http.Handler

	noLane bool
	lanes  *lane.Server

	patience time.Duration // with a half-closed connection
	shedding *rate.Limiter // bounds how often idle connections are closed

	porch        *porch          // once a port with TLS or the PROXY protocol is served
	greetings    context.Context // of the connections that have not reached HTTP
	stopGreeting context.CancelFunc
	greeted      *greeted
	serving      sync.Once      // of greeted
	workers      sync.WaitGroup // the greetings, and the goroutines that serve them

	draining atomic.Bool
	active   atomic.Int64  // handlers running, those of upgraded connections included
	quiet    chan struct{} // holds a value when active may have come to zero
	conns    atomic.Int64  // connections admitted and open, upgraded ones not included
	gone     chan struct{} // holds a value when conns may have come to zero

	mu        sync.Mutex
	listeners map[*listener]struct{}
	closed    bool
}

// New returns a Server that serves nothing yet.
func New(cfg Config) *Server {
	if cfg.Logger == nil {
		cfg.Logger = slog.Default()
	}
	if cfg.Bound == nil {
		cfg.Bound = NewBound(BoundConfig{Logger: cfg.Logger})
	}
	s := &Server{
		tls: withHTTP(cfg.TLS), log: cfg.Logger, inner: cfg.Handler, grace: cmp.Or(cfg.Grace, DefaultGrace),
		stall: cmp.Or(cfg.StallTimeout, DefaultStallTimeout), bound: cfg.Bound,
		patience: cmp.Or(cfg.patience, patience), noLane: cfg.NoLane,
		greeted:  &greeted{conns: make(chan net.Conn), closed: make(chan struct{})},
		shedding: rate.NewLimiter(rate.Every(time.Second), 1),
		quiet:    make(chan struct{}, 1), gone: make(chan struct{}, 1), listeners: make(map[*listener]struct{}),
	}
	s.greetings, s.stopGreeting = context.WithCancel(context.Background())
	var protocols http.Protocols
	protocols.SetHTTP1(true)
	protocols.SetHTTP2(s.tls != nil)
	protocols.SetUnencryptedHTTP2(s.tls == nil)
	s.http = &http.Server{
		Handler:           s,
		Protocols:         &protocols,
		ReadHeaderTimeout: cmp.Or(cfg.ReadHeaderTimeout, DefaultReadHeaderTimeout),
		IdleTimeout:       cmp.Or(cfg.IdleTimeout, DefaultIdleTimeout),
		MaxHeaderBytes:    maxHeaderBytes,
		HTTP2: &http.HTTP2Config{
			MaxConcurrentStreams: maxStreams, MaxReadFrameSize: maxFrameSize, SendPingTimeout: pingAfter,
		},
		ErrorLog:    slog.NewLogLogger(cfg.Logger.Handler(), slog.LevelDebug),
		ConnContext: connContext,
		ConnState:   s.track,
		// The program answers OPTIONS *, like any request.
		DisableGeneralOptionsHandler: true,
	}
	s.lanes = lane.New(lane.Config{HTTP: s.http, Pass: s.toHTTP, Left: s.closedOne, Patience: s.patience})
	return s
}

// Serve accepts connections from ln until Drain or Close, and returns nil then. Only Close closes ln:
// connections that arrive after a drain wait in its backlog for a successor that shares it.
func (s *Server) Serve(ln net.Listener) error {
	l := newListener(ln, s)
	if added, err := s.add(l); !added {
		return err
	}
	defer close(l.ended)
	err := s.http.Serve(l)
	if errors.Is(err, http.ErrServerClosed) || errors.Is(err, errStopped) {
		return nil
	}
	return fmt.Errorf("serve %s: %w", ln.Addr(), err)
}

func (s *Server) add(l *listener) (added bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.draining.Load() || s.closed {
		return false, nil
	}
	if err := s.startGreeting(); err != nil {
		return false, fmt.Errorf("serve %s: %w", l.Addr(), err)
	}
	s.serving.Do(func() { s.workers.Go(func() { _ = s.http.Serve(s.greeted) }) }) // only Drain and Close end it
	s.listeners[l] = struct{}{}
	return true, nil
}

// ServeHTTP implements http.Handler around the one of the Config.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.active.Add(1)
	defer func() {
		if s.active.Add(-1) == 0 && s.draining.Load() {
			signal(s.quiet)
		}
	}()
	if s.draining.Load() {
		w.Header().Set("Connection", "close") // net/http sends GOAWAY for it in HTTP/2
	}
	if _, ok := w.(*lane.Writer); ok {
		s.inner.ServeHTTP(w, r)
		return
	}
	var sock *socket
	switch c := r.Context().Value(connKey{}).(type) {
	case *socket:
		sock = c
	case *http1:
		if sock = c.sock; c.used && r.ProtoMajor == 2 { // net/http took the connection for a new one
			_ = sock.Close()
			panic(http.ErrAbortHandler)
		}
		if r.ProtoMajor == 1 && r.ProtoMinor == 0 {
			c.half.state.Store(noAnswerOld)
		}
	}
	if r.ProtoMajor == 2 {
		s.serveHTTP2(w, r, sock)
		return
	}
	s.inner.ServeHTTP(w, r)
}

// serveHTTP2 bounds the number of requests, and how long their clients may take nothing. In HTTP/2 the
// limits of the connection do not bound either.
func (s *Server) serveHTTP2(w http.ResponseWriter, r *http.Request, c *socket) {
	if c != nil {
		done, err := c.place.another()
		if err != nil {
			s.bound.noteRefused(err, r.RemoteAddr)
			w.Header().Set("Retry-After", "5")
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		defer done()
	}
	out := newSteady(w, s.stall)
	defer out.finish()
	s.inner.ServeHTTP(out, r)
}

// shed closes the connections on which no request is under way, to make room for new ones.
func (s *Server) shed() {
	if s.draining.Load() || !s.shedding.Allow() {
		return
	}
	s.http.SetKeepAlivesEnabled(false) // this closes them
	s.http.SetKeepAlivesEnabled(true)
	s.lanes.CloseIdle()
}

// track notes when a connection has ended, and when its answer is complete.
func (s *Server) track(nc net.Conn, state http.ConnState) {
	switch state {
	case http.StateClosed, http.StateHijacked:
		s.closedOne()
	case http.StateIdle:
		if c, ok := recordOf(nc).(*http1); ok {
			c.half.state.Store(noAnswer)
		}
	case http.StateNew, http.StateActive:
	}
}

func (s *Server) closedOne() {
	if s.conns.Add(-1) == 0 && s.draining.Load() {
		signal(s.gone)
	}
}

func signal(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// Drain prepares the port for a successor. It stops accepting, lets accepted requests finish, tells
// clients with their next response that the connection closes, and then closes idle connections. It
// returns when no connection is left, or with an error when ctx ends before. Close then ends the rest.
func (s *Server) Drain(ctx context.Context) error {
	s.mu.Lock()
	s.draining.Store(true)
	listeners := slices.Collect(maps.Keys(s.listeners))
	s.mu.Unlock()
	for _, l := range listeners {
		l.stop()
		select {
		case <-l.ended: // otherwise the last accepted connection might not be counted yet
		case <-ctx.Done():
		}
	}
	grace := time.After(s.grace)
	for waiting := true; waiting && s.conns.Load() > 0; {
		select {
		case <-s.gone:
		case <-grace:
			waiting = false
		case <-ctx.Done():
			waiting = false
		}
	}
	s.stopGreeting() // no further request is taken
	if err := s.lanes.Drain(ctx, s.http.Shutdown); err != nil {
		return fmt.Errorf("drain connections: %d open: %w", s.conns.Load(), err)
	}
	for s.active.Load() > 0 {
		select {
		case <-s.quiet:
		case <-ctx.Done():
			return fmt.Errorf("drain upgraded connections: %d open: %w", s.active.Load(), context.Cause(ctx))
		}
	}
	return nil
}

// Close closes the listeners and all connections but upgraded ones, which belong to the handler.
func (s *Server) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	for l := range s.listeners {
		l.stop() // http.Server waits for its accept loops
	}
	s.stopGreeting()
	err := s.http.Close()
	s.lanes.Close()
	s.workers.Wait()
	for l := range s.listeners {
		err = errors.Join(err, l.Listener.Close())
	}
	clear(s.listeners)
	if err != nil {
		return fmt.Errorf("close server: %w", err)
	}
	return nil
}
