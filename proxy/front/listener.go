package front

import (
	"crypto/tls"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// errStopped ends an accept loop whose listener stays open.
var errStopped = errors.New("accept: stopped")

// The pauses before accepting is tried again.
const (
	minRest = 5 * time.Millisecond
	maxRest = time.Second
)

// listener is a listener that can stop accepting without being closed. It goes on after errors, because
// their causes pass, such as a shortage of descriptors or memory.
type listener struct {
	net.Listener
	server  *Server
	stopped atomic.Bool
	stop    func()
	quit    chan struct{} // closed by stop
	ended   chan struct{} // closed when the accept loop has ended
}

func newListener(ln net.Listener, s *Server) *listener {
	l := &listener{Listener: ln, server: s, quit: make(chan struct{}), ended: make(chan struct{})}
	// After stop, Accept returns errStopped, also from a call under way.
	l.stop = sync.OnceFunc(func() {
		l.stopped.Store(true)
		close(l.quit)
		l.setDeadline(time.Unix(1, 0))
	})
	l.setDeadline(time.Time{}) // a server before this one may have stopped accepting here
	return l
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	for rest := minRest; !l.stopped.Load(); {
		nc, err := l.Listener.Accept()
		switch {
		case err == nil:
			if c := l.admit(nc); c != nil {
				return c, nil
			}
			rest = minRest
		case l.stopped.Load():
		case errors.Is(err, net.ErrClosed):
			return nil, err
		default:
			l.server.bound.noteFailure(err, rest)
			select {
			case <-time.After(rest):
			case <-l.quit:
			}
			rest = min(2*rest, maxRest)
		}
	}
	return nil, errStopped
}

// admit wraps a new connection. It returns nil if the connection is refused, is greeted first, or is in a lane.
func (l *listener) admit(nc net.Conn) net.Conn {
	s := l.server
	sock, from := socketOf(nc)
	if sock == nil { // passed on by another process, which has admitted it
		s.conns.Add(1)
		if s.tls != nil {
			return tls.Server(nc, s.tls)
		}
		return &conn{Conn: nc}
	}
	number, bound := prepare(sock.TCPConn, s.stall), s.bound
	bound.accepted.Add(1)
	p, err := bound.admit(from, number)
	if errors.Is(err, errAll) {
		if !bound.lobby.makeWay(int(bound.share)) {
			s.shed()
		}
		p, err = bound.admit(from, number)
	}
	if err != nil {
		bound.noteRefused(err, from.String())
		_ = nc.Close() // without an answer, which would need room too
		return nil
	}
	s.conns.Add(1)
	sock.place = p
	if s.tls != nil || bound.believes(p) {
		s.greet(sock)
		return nil
	}
	if sock.call == nil && s.toLane(sock) {
		return nil
	}
	return s.watched(sock, nil)
}

// Close implements net.Listener and does nothing. http.Server calls it when it stops accepting, but only
// Server.Close closes the listener.
func (l *listener) Close() error { return nil }

func (l *listener) setDeadline(t time.Time) {
	if d, ok := l.Listener.(interface{ SetDeadline(time.Time) error }); ok {
		_ = d.SetDeadline(t) // fails only on a closed listener
	}
}
