// Package nettest has network parts for tests that must not depend on luck or on real time.
package nettest

import (
	"context"
	"net"
	"sync"
	"testing"
)

// Refusing returns a loopback address that refuses connections until the test ends. The kernel may
// give a free port to the next listener, so an open connection keeps this port in use.
func Refusing(t testing.TB) string {
	t.Helper()
	ln, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = ln.Close() }()
	keep := func(c net.Conn, err error) {
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
	}
	keep(new(net.Dialer).DialContext(t.Context(), "tcp", ln.Addr().String()))
	keep(ln.Accept())
	return ln.Addr().String()
}

// Pipes is a listener in memory. Unlike a socket, it lets the time of testing/synctest pass.
type Pipes struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

// NewPipes returns an open listener.
func NewPipes() *Pipes { return &Pipes{conns: make(chan net.Conn), closed: make(chan struct{})} }

// Dial returns a connection once the listener has accepted it.
func (p *Pipes) Dial(ctx context.Context) (net.Conn, error) {
	near, far := net.Pipe()
	select {
	case p.conns <- loopback{far, p.Addr()}:
		return near, nil
	case <-p.closed:
		return nil, net.ErrClosed
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Accept implements net.Listener.
func (p *Pipes) Accept() (net.Conn, error) {
	select {
	case c := <-p.conns:
		return c, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (p *Pipes) Close() error {
	p.once.Do(func() { close(p.closed) })
	return nil
}

// Addr implements net.Listener.
func (p *Pipes) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)} }

// loopback is a connection whose client seems to be on this machine.
type loopback struct {
	net.Conn
	addr net.Addr
}

// RemoteAddr implements net.Conn.
func (l loopback) RemoteAddr() net.Addr { return l.addr }
