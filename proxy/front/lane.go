package front

import (
	"context"
	"crypto/tls"
	"net"

	"github.com/tenement-fleet/tenement/internal/wire"
)

// toLane reports whether a lane has taken a socket, or TLS over one.
func (s *Server) toLane(nc net.Conn) bool {
	if tc, ok := nc.(*tls.Conn); s.noLane || ok && !speaksHTTP1(tc) {
		return false
	}
	if sock, ok := nc.(*socket); ok {
		nc = wire.New(sock)
	}
	return s.lanes.Take(context.Background(), nc)
}

// toHTTP gives net/http a connection of which the early bytes were read.
func (s *Server) toHTTP(nc net.Conn, early []byte, used bool) {
	nc = s.watched(nc, early)
	if c, ok := recordOf(nc).(*http1); ok {
		c.used = used
	}
	if s.greeted.pass(nc) != nil {
		_ = nc.Close() // the port is closing
		s.closedOne()
	}
}

// watched returns a connection in the form that net/http gets.
func (s *Server) watched(nc net.Conn, early []byte) net.Conn {
	switch c := nc.(type) {
	case *wire.Conn:
		return s.watched(c.Conn, early)
	case *socket:
		return &tcpConn{socket: c, http1: s.newHTTP1(c, early)}
	case *tls.Conn:
		if speaksHTTP1(c) { // net/http needs this very type for HTTP/2, and closes the connection for other protocols
			return &tlsConn{Conn: c, http1: s.newHTTP1(c.NetConn().(*underTLS).sock, early)}
		}
	}
	return nc
}
