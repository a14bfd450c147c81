package upstream

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http/httputil"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/tenement-fleet/tenement/internal/wire"
)

// The limits of a response's head.
const (
	maxHead    = 64 << 10
	readerSize = 4 << 10
	copySize   = 32 << 10
)

// ErrMalformed is wrapped by every error of a response that is not valid HTTP/1.
var ErrMalformed = errors.New("malformed response")

// ErrNoResponse is wrapped by every error of a connection that broke before the whole head of a
// response had come. The program may or may not have acted on the request.
var ErrNoResponse = errors.New("connection ended without a response")

// copyBuffers are for bodies that are too large for the connection's own buffer.
var copyBuffers = sync.Pool{New: func() any { b := make([]byte, copySize); return &b }}

// Conn is one HTTP/1.1 connection to a backend. It serves one exchange at a time: write the request,
// call [Conn.ReadResponse], [Conn.Next] until io.EOF, and [Conn.Done]. Only Write, SetDeadline and
// Abort may be called while another goroutine reads.
type Conn struct {
	nc        net.Conn
	wire      *wire.Conn // nc, or what is under its TLS; nil if there is no socket
	asked     bool       // the wire holds or has held the present request
	raw       syscall.RawConn
	br        *bufio.Reader
	pool      *Pool
	reused    bool
	idleSince time.Time
	aborted   atomic.Bool

	// Scratch is for the caller to build a request's head in; it keeps its capacity.
	Scratch []byte

	head []byte // of the response, while it is read
	resp Response
	body body
}

func newConn(p *Pool, nc net.Conn) *Conn {
	switch nc.(type) {
	case *net.TCPConn, *net.UnixConn:
		nc = wire.New(nc)
	}
	c := &Conn{nc: nc, wire: wire.Under(nc), br: bufio.NewReaderSize(nc, readerSize), pool: p}
	if over, ok := nc.(interface{ NetConn() net.Conn }); ok {
		nc = over.NetConn() // the socket below TLS shows whether there is something to read
	}
	if sc, ok := nc.(syscall.Conn); ok {
		c.raw, _ = sc.SyscallConn()
	}
	return c
}

// Reused reports whether the connection served an exchange before this one. Then the backend may have
// closed it while it was idle.
func (c *Conn) Reused() bool { return c.reused }

// alive reports whether an idle connection may carry a request. After some idle time it looks at the
// socket, because the backend may have closed the connection or sent something unasked. With once, for
// a request that must not be sent twice, the connection must also have been used lately.
func (c *Conn) alive(once bool) bool {
	rested := time.Since(c.idleSince)
	if once && rested > freshFor {
		return false
	}
	return !once && rested < unchecked || c.raw != nil && silent(c.raw)
}

// SetDeadline bounds every read and write from now on; the zero time lifts the bound.
func (c *Conn) SetDeadline(t time.Time) { _ = c.nc.SetDeadline(t) } // fails only on a closed connection

// Ask sends a whole request, whose response must begin by the deadline. [Conn.ReadResponse] must follow.
// The errors of either wrap [ErrNotSent] or [ErrNoResponse], unless a response is late or malformed.
func (c *Conn) Ask(request []byte, deadline time.Time) error {
	// On a new connection the backend may have spoken already, which a held request would notice late.
	if c.asked = c.reused && c.wire != nil && c.wire.Engage(); c.asked {
		_ = c.wire.SetReadDeadline(deadline)
		c.wire.Hold(deadline)
		_, err := c.nc.Write(request)
		return sendError(0, err)
	}
	return c.Begin(request, deadline)
}

// Begin is Ask for the head of a request whose body follows by Write.
func (c *Conn) Begin(head []byte, deadline time.Time) error {
	c.asked = false
	c.SetDeadline(deadline)
	return sendError(c.nc.Write(head))
}

func sendError(sent int, err error) error {
	switch {
	case err == nil:
		return nil
	case sent == 0:
		return fmt.Errorf("%w: %w", ErrNotSent, err)
	}
	return fmt.Errorf("%w: %w", ErrNoResponse, err)
}

// Unbind lifts the deadline of Ask or Begin.
func (c *Conn) Unbind() {
	if c.asked {
		_ = c.wire.SetReadDeadline(time.Time{}) // moves no timer
		return
	}
	c.SetDeadline(time.Time{})
}

// Write sends a part of the request.
func (c *Conn) Write(p []byte) (int, error) { return c.nc.Write(p) }

// Abort closes the connection, which fails whatever reads or writes it. It may be
// called more than once, from any goroutine.
func (c *Conn) Abort() {
	if !c.aborted.Swap(true) {
		_ = c.nc.Close()
	}
}

// Done ends the exchange. The connection goes back to its pool if the whole request was sent, the whole
// response read, and the backend keeps it open. Otherwise it is closed.
func (c *Conn) Done(sent bool) {
	c.body.free()
	_, _ = c.br.Discard(c.body.taken) // was peeked, so it is there
	c.body.taken = 0
	if sent && c.resp.keepAlive && c.body.ended && c.br.Buffered() == 0 && !c.aborted.Load() && !c.unsent() {
		c.pool.put(c)
		return
	}
	c.Abort()
}

// unsent reports whether nothing of a held request has left.
func (c *Conn) unsent() bool { return c.asked && c.wire.Unsent() }

// Hijack returns the connection after a 101 response, and the bytes that were already read from it.
func (c *Conn) Hijack() (nc net.Conn, early []byte) {
	early, _ = c.br.Peek(c.br.Buffered())
	if c.wire == nil {
		return c.nc, early
	}
	if socket := c.wire.Release(); c.nc == c.wire {
		return socket, early // it has the methods by which the kernel copies
	}
	return c.nc, early
}

// Splicer is a destination to which the kernel can copy from a socket.
type Splicer interface {
	// Splice returns errors.ErrUnsupported if it has taken nothing, and wants the bytes written.
	Splice(src net.Conn, n int64) (int64, error)
}

// minSplice is the least that is worth a pipe.
const minSplice = 16 << 10

// Splice gives a Splicer as much of the body as has arrived, in the place of [Conn.Next]. It never waits
// for the backend, so its errors are the Splicer's. It returns false if the next piece has to go through Next.
func (c *Conn) Splice(to Splicer) (bool, error) {
	b := &c.body
	if b.framing != byLength || b.remain < minSplice || c.br.Buffered() > b.taken || c.nc != c.wire {
		return false, nil
	}
	arrived := min(b.remain, int64(c.wire.Unread()))
	if arrived < minSplice {
		return false, nil
	}
	n, err := to.Splice(c.wire.Release(), arrived)
	if n == 0 && errors.Is(err, errors.ErrUnsupported) {
		return false, nil
	}
	b.remain -= n
	b.ended = b.remain == 0
	return true, err
}

// body is the state of the response's body.
type body struct {
	framing framing
	remain  int64     // of length framing
	chunks  io.Reader // of chunked framing
	taken   int       // bytes of the last piece, which are still in the reader's buffer
	ended   bool
	buf     *[]byte // borrowed
}

func (b *body) free() {
	if b.buf != nil {
		copyBuffers.Put(b.buf)
		b.buf = nil
	}
}

func (b *body) buffer() []byte {
	if b.buf == nil {
		b.buf = copyBuffers.Get().(*[]byte)
	}
	return *b.buf
}

type framing uint8

const (
	noBody framing = iota
	byLength
	byChunks
	byClose
)

func (c *Conn) startBody(f framing, length int64) {
	c.body = body{framing: f, remain: length, buf: c.body.buf}
	switch f {
	case noBody:
		c.body.ended = true
	case byLength:
		c.body.ended = length == 0
	case byChunks:
		c.body.chunks = httputil.NewChunkedReader(c.br)
	}
}

// Next returns the next piece of the response's body, valid until the next call, and io.EOF after the
// last. If a body ends too early the error wraps io.ErrUnexpectedEOF.
func (c *Conn) Next() ([]byte, error) {
	b := &c.body
	if b.taken > 0 {
		_, _ = c.br.Discard(b.taken) // was peeked, so it is there
		b.taken = 0
	}
	if b.ended {
		return nil, io.EOF
	}
	switch b.framing {
	case byLength:
		return c.nextOfLength()
	case byChunks:
		return c.nextChunk()
	default:
		n, err := c.br.Read(b.buffer())
		if n > 0 {
			return (*b.buf)[:n], nil
		}
		if errors.Is(err, io.EOF) {
			b.ended = true
			return nil, io.EOF
		}
		return nil, bodyError(err)
	}
}

func (c *Conn) nextChunk() ([]byte, error) {
	b := &c.body
	n, err := b.chunks.Read(b.buffer())
	if errors.Is(err, io.EOF) {
		err = c.readTrailer(n > 0)
	}
	switch {
	case n > 0:
		return (*b.buf)[:n], nil // an error stays with the reader and comes again
	case b.ended:
		return nil, io.EOF
	default:
		return nil, bodyError(err)
	}
}

func (c *Conn) nextOfLength() (p []byte, err error) {
	b := &c.body
	if c.br.Buffered() == 0 && b.remain > readerSize {
		big := b.buffer()
		n, err := c.br.Read(big[:min(int64(len(big)), b.remain)])
		b.remain -= int64(n)
		p = big[:n]
		if err != nil {
			return nil, bodyError(err)
		}
	} else {
		if _, err := c.br.Peek(1); err != nil {
			return nil, bodyError(err)
		}
		b.taken = int(min(int64(c.br.Buffered()), b.remain))
		p, _ = c.br.Peek(b.taken)
		b.remain -= int64(b.taken)
	}
	b.ended = b.remain == 0
	return p, nil
}

// Blocks reports whether the next call of Next may wait for the backend.
func (c *Conn) Blocks() bool {
	b := &c.body
	return !b.ended && (b.framing != byLength || c.br.Buffered() == b.taken)
}

func bodyError(err error) error {
	if err == nil || errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return fmt.Errorf("read response body: %w", err)
}

// Ended reports whether nothing is left of the body but perhaps the piece that the last
// call of Next returned.
func (c *Conn) Ended() bool { return c.body.ended }
