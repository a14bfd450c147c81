package names

import (
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/proxy/route"
	"github.com/tenement-fleet/tenement/runtime/network"
)

// The ports of a name that do not lead to the same port of an instance.
const (
	httpPort = 80 // the proxy speaks HTTP
	// endpointPort leads to the instance's endpoint. SRV names it when the service names no port, because
	// the port of a sleeper is not known.
	endpointPort = 1
)

// maxCalls bounds one network's HTTP connections, and the others that wait for their instance. The proxy
// bounds those that it carries.
const maxCalls = 1024

// caller is one private network. Whatever arrives at its sockets comes from its instance.
type caller struct {
	keeper *Keeper
	ref    api.Ref
	book   *book
	open   chan struct{} // capacity maxCalls: one for each connection
}

// accept takes connections until ln is closed or paused.
func (c *caller) accept(ln net.Listener) {
	select {
	case <-c.keeper.begun:
	case <-c.keeper.paused:
		return
	}
	for {
		conn, err := ln.Accept()
		if err == nil {
			c.carry(conn.(*net.TCPConn))
		} else if !goesOn(err) {
			return
		}
	}
}

// carry passes a connection on, or resets it.
func (c *caller) carry(conn *net.TCPConn) {
	k, dialled := c.keeper, conn.LocalAddr().(*net.TCPAddr).AddrPort()
	to, known := c.book.name(dialled.Addr().Unmap())
	call := route.Call{From: c.ref, To: to}
	switch {
	case !known:
		k.metrics.refused.WithLabelValues(refusedUnknown).Inc()
		c.tell("a connection to an address in " + network.Names.String() + " is refused: this instance has not looked it up since its start")
		reset(conn)
		return
	case !take(c.open):
		k.metrics.refused.WithLabelValues(refusedLimit).Inc()
		c.tell(fmt.Sprintf("a connection is refused: this instance has %d open to internal names, which is the limit", maxCalls))
		reset(conn)
		return
	case dialled.Port() == httpPort:
		k.cfg.HTTP(&callConn{TCPConn: conn, call: call, leave: sync.OnceFunc(func() { <-c.open })})
		return
	}
	m, err := k.cfg.Router.Reach(call)
	if err != nil {
		k.refused(call, err, false)
		<-c.open
		reset(conn)
		return
	}
	k.metrics.tcp.Inc()
	k.joining.Add(1)
	go func() { // the proxy's Close ends it
		defer func() { <-c.open; k.joining.Add(-1) }()
		port := int(dialled.Port())
		if spec := m.Service.Spec(); port == endpointPort || spec != nil && spec.Network != api.NetworkPrivate {
			port = 0
		}
		if k.cfg.Carry(conn, c.ref, m, port) != nil { // the cause may name other tenants
			c.tell(fmt.Sprintf("%s has taken no connection on port %d; the server's log says why", Host(to), dialled.Port()))
		}
	}()
}

// reset closes a connection so that its client sees an error, not an empty answer.
func reset(conn *net.TCPConn) {
	_ = conn.SetLinger(0) // fails only on a closed connection
	_ = conn.Close()
}

// callConn is a connection whose remote address says who calls whom.
type callConn struct {
	*net.TCPConn
	call  route.Call
	leave func()
}

// RemoteAddr implements net.Conn.
func (c *callConn) RemoteAddr() net.Addr { return c.call }

// Caller implements front.Call.
func (c *callConn) Caller() (string, *net.TCPConn) { return c.call.From.String(), c.TCPConn }

// Close implements net.Conn.
func (c *callConn) Close() error {
	c.leave()
	return c.TCPConn.Close()
}

// Reach returns where an HTTP request goes, and counts it.
func (k *Keeper) Reach(call route.Call) (route.Match, error) {
	m, err := k.cfg.Router.Reach(call)
	if err != nil {
		k.refused(call, err, false)
		return m, err
	}
	k.metrics.http.Inc()
	return m, nil
}

// Listener is a net.Listener for the connections to port 80 of names. It outlives the keepers of a process.
type Listener struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

// NewListener returns a Listener.
func NewListener() *Listener {
	return &Listener{conns: make(chan net.Conn), closed: make(chan struct{})}
}

// Pass returns when conn is accepted. It closes conn if the listener is closed.
func (l *Listener) Pass(conn net.Conn) {
	select {
	case l.conns <- conn:
	case <-l.closed:
		_ = conn.Close()
	}
}

// Accept implements net.Listener.
func (l *Listener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l *Listener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

// SetDeadline closes the listener unless t is zero. That is how a server stops accepting.
func (l *Listener) SetDeadline(t time.Time) error {
	if t.IsZero() {
		return nil
	}
	return l.Close()
}

// Addr implements net.Listener.
func (*Listener) Addr() net.Addr { return route.Call{} }
