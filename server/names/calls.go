package names

import (
	"fmt"
	"net"
	"sync"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/proxy/route"
)

// maxCalls bounds the open connections of one network.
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
		c.tell("a connection to an address in " + Addresses.String() + " is refused: this instance has not looked it up since its start")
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
	go func() { // the proxy owns the stream, and ends it when it closes
		defer func() { <-c.open }()
		k.cfg.Stream(conn, m, int(dialled.Port()))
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

// Addr implements net.Listener.
func (*Listener) Addr() net.Addr { return route.Call{} }
