package front

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"time"

	"github.com/tenement-fleet/tenement/internal/epoll"
)

// A measure finds the size of what a connection begins with, from the bytes that have arrived. The size
// is 0 if the connection begins with something else, or tooLong. It is not known until all has arrived.
// A measure decides within maxHello bytes.
type measure func(p []byte) (size int, known bool)

const tooLong = -1

// turnTimeout bounds the wait for room in the lobby.
const turnTimeout = 20 * time.Second

// The stages of a greeting, in their order.
const (
	awaitsHeader = iota
	awaitsHello
	awaitsTurn
	over
)

// greeting is a connection on its way to HTTP: through a PROXY header, a TLS handshake or both.
type greeting struct {
	server *Server
	sock   *socket
	ctx    context.Context // ends when the lobby or the Server gives the connection up
	cancel context.CancelCauseFunc

	mu       sync.Mutex // held during each step, also the handshake
	stage    int
	deadline time.Time // of the stage
	visit    *visit
	id       uint32 // in the porch
	watched  bool
	unhook   func() bool // from ctx
}

// startGreeting prepares the Server for greet. It needs s.mu.
func (s *Server) startGreeting() error {
	if s.porch != nil || s.tls == nil && !s.bound.cfg.ProxyProtocol {
		return nil
	}
	n, err := epoll.New()
	if err != nil {
		return err
	}
	const sweeps = 10 // in one time-out
	s.porch = &porch{news: n, every: min(s.http.ReadHeaderTimeout, turnTimeout) / sweeps, held: make(map[uint32]*greeting)}
	context.AfterFunc(s.greetings, n.Close)
	s.workers.Go(func() { n.Report(s.porch.tell) })
	return nil
}

// greet serves a connection once it has reached HTTP. greet itself does not wait for the client.
func (s *Server) greet(sock *socket) {
	g := &greeting{server: s, sock: sock, stage: awaitsHello, deadline: time.Now().Add(s.http.ReadHeaderTimeout)}
	if s.bound.believes(sock.place) {
		g.stage = awaitsHeader
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	s.workers.Add(1)
	g.ctx, g.cancel = context.WithCancelCause(s.greetings)
	g.visit, g.id = s.bound.lobby.enter(sock.place, g.cancel), s.porch.add(g)
	g.unhook = context.AfterFunc(g.ctx, func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.finish(nil, g.ctx.Err())
	})
	g.proceed()
}

// proceed takes the steps for which the client's bytes have arrived. It needs mu, as all steps do.
func (g *greeting) proceed() {
	var err error
	if g.stage == awaitsHeader {
		err = g.takeHeader()
	}
	if g.stage == awaitsHello && err == nil {
		if g.server.tls == nil {
			g.finish(g.sock, nil)
			return
		}
		err = g.findHello()
	}
	if g.stage < awaitsTurn && err == nil && !g.watched {
		g.watched = true
		err = g.server.porch.news.Watch(g.sock.TCPConn, g.id, epoll.Arrived)
	}
	if err != nil {
		g.finish(nil, err)
	}
}

func (g *greeting) unwatch() {
	if g.watched {
		g.watched = false
		g.server.porch.news.Forget(g.sock.TCPConn)
	}
}

// takeHeader makes the connection that of the client whom a PROXY header names.
func (g *greeting) takeHeader() error {
	client, known, err := readHeader(g.sock.TCPConn)
	if err != nil || !known {
		return err
	}
	g.stage = awaitsHello
	if client == nil {
		return nil
	}
	g.visit.leave(false)
	g.sock.client = client
	if err := g.sock.place.move(client); err != nil {
		return fmt.Errorf("count the client: %w", err)
	}
	g.visit = g.server.bound.lobby.enter(g.sock.place, g.cancel)
	return nil
}

// findHello asks the lobby for room once the whole ClientHello has arrived.
func (g *greeting) findHello() error {
	size, known, err := look(g.sock.TCPConn, helloSize)
	switch {
	case err != nil:
		return fmt.Errorf("read ClientHello: %w", err)
	case !known:
		return nil
	case size == tooLong:
		return fmt.Errorf("read ClientHello: %w", errHandshakeSize)
	}
	g.unwatch()
	g.stage, g.deadline = awaitsTurn, time.Now().Add(turnTimeout)
	g.visit.ask(size, func() {
		g.server.workers.Go(func() {
			g.mu.Lock()
			defer g.mu.Unlock()
			if g.stage == awaitsTurn {
				g.finish(g.server.handshake(g.ctx, g.sock, g.visit, size))
			}
		})
	})
	return nil
}

// expire ends a greeting that has waited too long. It skips one that takes a step.
func (g *greeting) expire(now time.Time) {
	if !g.mu.TryLock() {
		return
	}
	defer g.mu.Unlock()
	switch {
	case now.Before(g.deadline):
	case g.stage == awaitsTurn:
		g.finish(nil, errUnfinished)
	default:
		g.finish(nil, os.ErrDeadlineExceeded)
	}
}

// finish has nc served, or closes the connection after an error. Only the first call counts.
func (g *greeting) finish(nc net.Conn, err error) {
	if g.stage == over {
		return
	}
	g.stage = over
	s := g.server
	defer s.workers.Done()
	defer g.cancel(nil)
	g.unhook()
	g.unwatch()
	s.porch.remove(g.id)
	g.visit.leave(err != nil)
	if err = errors.Join(err, context.Cause(g.ctx)); err != nil {
		s.noteFailed(g.sock, err)
		_ = g.sock.Close() // nothing more can be said
		s.closedOne()
	} else if !s.toLane(nc) {
		s.toHTTP(nc, nil, false)
	}
}

// noteFailed counts and logs why a connection has not reached HTTP.
func (s *Server) noteFailed(sock *socket, err error) {
	remote := sock.RemoteAddr().String()
	s.log.Debug("a connection has ended before its first request", "remote", remote, "error", err)
	for _, reason := range []error{errAddress, errUnfinished, errHeader} {
		if errors.Is(err, reason) {
			s.bound.noteRefused(reason, remote)
			return
		}
	}
}

// greeted is the listener from which net/http takes the connections that are greeted or leave a lane. It
// outlasts the accept loops, so that a drain serves the connections that were accepted before.
type greeted struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func (l *greeted) pass(nc net.Conn) error {
	select {
	case l.conns <- nc:
		return nil
	case <-l.closed:
		return net.ErrClosed
	}
}

// Accept implements net.Listener.
func (l *greeted) Accept() (net.Conn, error) {
	select {
	case nc := <-l.conns:
		return nc, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l *greeted) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

// Addr implements net.Listener.
func (*greeted) Addr() net.Addr { return &net.TCPAddr{} }
