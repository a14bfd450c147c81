package front

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tenement-fleet/tenement/internal/wire"
)

// socket is a TCP connection with a place in a Bound. It keeps the methods of net.TCPConn by which the
// kernel can copy between two sockets.
type socket struct {
	*net.TCPConn
	place  *place
	client *net.TCPAddr // from a PROXY header, or nil
	call   Call         // nil for a visitor
}

// RemoteAddr implements net.Conn.
func (c *socket) RemoteAddr() net.Addr {
	if c.client != nil {
		return c.client
	}
	if c.call != nil {
		return c.call.RemoteAddr()
	}
	return c.TCPConn.RemoteAddr()
}

// Close implements net.Conn.
func (c *socket) Close() error {
	c.place.leave()
	if c.call != nil {
		return c.call.Close()
	}
	return c.TCPConn.Close()
}

// http1 follows the plain text of HTTP/1 on a socket.
type http1 struct {
	sock  *socket
	watch lengthWatch
	half  halfClosed
	early []byte // what a lane has read
	used  bool   // a lane has served a request
}

func (s *Server) newHTTP1(sock *socket, early []byte) *http1 {
	return &http1{sock: sock, early: early, half: halfClosed{patience: s.patience}}
}

func (h *http1) read(plain net.Conn, p []byte) (int, error) {
	if len(h.early) > 0 {
		n := copy(p, h.early)
		if h.early = h.early[n:]; len(h.early) == 0 {
			h.early = nil
		}
		h.watch.see(p[:n])
		return n, nil
	}
	n, err := plain.Read(p)
	h.watch.see(p[:n])
	if n > 0 {
		// TLS may report the end together with the last bytes, and net/http would cancel their request.
		// The next read reports the end again.
		return n, nil
	}
	if len(p) == 1 && errors.Is(err, io.EOF) {
		// Only net/http reads a single byte: while a request is answered, to notice that its client
		// has gone.
		return 0, h.half.wait(h.sock.TCPConn, plain)
	}
	return 0, err
}

func (h *http1) write(plain net.Conn, p []byte) (int, error) {
	if h.half.state.Load() != answerBegun {
		h.half.noteAnswer(p)
	}
	return plain.Write(p)
}

// tcpConn is a connection without TLS, which watches what is read.
type tcpConn struct {
	*socket
	*http1
}

// Read implements net.Conn.
func (c *tcpConn) Read(p []byte) (int, error) { return c.read(c.TCPConn, p) }

// Write implements net.Conn.
func (c *tcpConn) Write(p []byte) (int, error) { return c.write(c.TCPConn, p) }

// conn is any other connection. It also watches what is read.
type conn struct {
	net.Conn
	watch lengthWatch
}

// Read implements net.Conn.
func (c *conn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.watch.see(p[:n])
	return n, err
}

type connKey struct{}

// connContext puts what is known of a connection into the context of its requests.
func connContext(ctx context.Context, nc net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, recordOf(nc))
}

// recordOf returns a connection's *http1, the *socket under HTTP/2 over TLS, or else nc.
func recordOf(nc net.Conn) any {
	switch c := nc.(type) {
	case *tcpConn:
		return c.http1
	case *tlsConn:
		return c.http1
	case *tls.Conn:
		if under, ok := c.NetConn().(*underTLS); ok {
			return under.sock
		}
	}
	return nc
}

// SawContentLength reports whether the connection of the request with this context may have carried a
// Content-Length field so far. It returns true if the connection was not watched.
func SawContentLength(ctx context.Context) bool {
	switch c := ctx.Value(connKey{}).(type) {
	case *http1:
		return c.watch.seen.Load()
	case *conn:
		return c.watch.seen.Load()
	default:
		return true
	}
}

// halfClosed finds out whether a client that has closed its sending side still waits for the answer.
// Nearly always it has gone, and the program should learn that. But a client may also close its sending
// side after the request, as nc -N does. To TCP both look the same until something is sent. So after a
// moment without an answer the client gets a 100 Continue, which every client of HTTP/1.1 must accept at
// any time (RFC 9110, 15.2). One that has gone resets the connection.
type halfClosed struct {
	patience time.Duration
	state    atomic.Int32
	mu       sync.Mutex // held while the first bytes of an answer may be sent
}

// The states of the answer to the present request. The state is set to noAnswer before the first request
// and after each answer, not by the handler: net/http looks for the client's end before it calls that.
const (
	noAnswer    = iota // it has not begun
	noAnswerOld        // it has not begun, and the client speaks HTTP/1.0
	answerBegun
)

// patience is how long a half-closed connection is left without an answer before the 100 Continue.
const patience = time.Second

const stillThere = "HTTP/1.1 100 Continue\r\n\r\n"

// noteAnswer notes that an answer begins with p, unless that is an informational response.
func (h *halfClosed) noteAnswer(p []byte) {
	h.mu.Lock()
	defer h.mu.Unlock()
	const informational = "HTTP/1.1 1"
	if len(p) < len(informational) || string(p[:len(informational)]) != informational {
		h.state.Store(answerBegun)
	}
}

// wait returns an error once the client has gone. It also returns one when the deadline for reading is
// over, which means that the answer is complete. The 100 Continue goes to plain: nc, or the TLS over it.
func (h *halfClosed) wait(nc *net.TCPConn, plain io.Writer) error {
	raw, err := nc.SyscallConn()
	if err != nil {
		return io.EOF
	}
	listens := wire.Listening(nc)
	timer := time.AfterFunc(h.patience, func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		if h.state.Load() == noAnswer {
			_, _ = io.WriteString(plain, stillThere) // a failure ends the wait
			return
		}
		// In HTTP/1.0, or within an answer, a 100 Continue is impossible.
		if !listens() {
			_ = nc.SetReadDeadline(time.Unix(1, 0)) // fails only on a closed connection
		}
	})
	defer timer.Stop()
	if err := raw.Read(broken); err != nil {
		return err
	}
	return io.EOF
}
