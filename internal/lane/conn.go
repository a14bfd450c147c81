package lane

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"runtime/debug"
	"sync"
	"time"

	"github.com/tenement-fleet/tenement/internal/epoll"
	"github.com/tenement-fleet/tenement/internal/wire"
)

const (
	// A lane takes heads up to maxHead, and requests up to maxRequest with their body.
	maxHead    = 4 << 10
	maxRequest = 8 << 10
	// lateBody is how long a body may follow its head. Nagle's algorithm can delay it by 40 ms.
	lateBody = 200 * time.Millisecond

	// An idle connection keeps its goroutine and buffers for linger, unless more than crowd have theirs.
	linger = time.Second
	crowd  = 512
)

// longAgo is a deadline that has passed.
var longAgo = time.Unix(1, 0)

type state uint8

const (
	waiting state = iota // its goroutine waits for a request
	busy                 // its goroutine has a request, or a part of one
	parked               // it has no goroutine
	gone                 // closed, hijacked or passed on
)

// conn is one connection in a lane.
type conn struct {
	server *Server
	id     uint32
	nc     net.Conn
	wire   *wire.Conn // nc, or what is under it
	tls    *tls.ConnectionState
	base   context.Context
	remote string

	// These belong to the goroutine.
	*buffers            // nil while parked
	idleEnd   time.Time // when it is closed for want of a request
	posted    bool      // the last request was a POST
	skipped   int       // CR and LF since then
	pipelines bool      // the client has sent a request before the last one's answer

	mu        sync.Mutex
	state     state
	news      epoll.News
	turn      uint64             // counts the requests
	cancel    context.CancelFunc // of the present request
	waiter    Aborter            // see [Writer.Watch]
	left      bool               // the client has gone
	expiry    *time.Timer        // while parked
	dismissed chan struct{}      // made by dismiss, and closed with the connection

	sending  sync.Mutex // held while a 100 Continue is sent to a silent client
	answered uint64     // the last turn whose answer has begun
}

// buffers is what a connection needs while it has a goroutine.
type buffers struct {
	in         [maxRequest]byte
	start, end int           // of what is unread in in
	body       *bufio.Writer // collects small writes of an answer into one chunk
	out        []byte        // what is about to be sent
	fields     []field
	spare      *exchange // the last one, if nothing holds on to it
}

var spareBuffers = sync.Pool{New: func() any { return &buffers{body: bufio.NewWriterSize(nil, chunkSize)} }}

// What becomes of a connection.
type fate uint8

const (
	serve fate = iota
	park
	pass
	finish
	hijacked
)

// run serves requests until the connection is idle or leaves the lane.
func (c *conn) run() {
	c.buffers = spareBuffers.Get().(*buffers)
	next := serve
	for next == serve {
		var x *exchange
		if x, next = c.next(); next == serve {
			next = c.serve(x)
		}
	}
	early := bytes.Clone(c.in[c.start:c.end])
	if c.spare != nil {
		c.spare.cancel()
	}
	c.start, c.end, c.spare, c.out = 0, 0, nil, c.out[:0]
	c.body.Reset(nil)
	spareBuffers.Put(c.buffers)
	c.buffers = nil
	c.server.awake.Add(-1)
	switch {
	case next == pass && c.quit():
		c.server.cfg.Pass(c.nc, early, c.turn > 0)
	case next == hijacked, next == park && c.park():
	default:
		c.close()
	}
}

// next reads the next request.
func (c *conn) next() (*exchange, fate) {
	for c.skipSlack(); c.start == c.end; c.skipSlack() {
		if f := c.await(); f != serve {
			return nil, f
		}
	}
	if c.turn > 0 && errors.Is(c.awaitBytes(peekSize-c.skipped), io.EOF) {
		return nil, finish
	}
	x := c.exchange()
	head := x.parse(c.in[c.start:c.end])
	size := int64(head) + x.req.ContentLength
	if head == 0 || size > maxRequest || c.awaitBytes(int(size)) != nil {
		return nil, pass
	}
	x.body.reset(c.in[c.start+head : c.start+int(size)])
	c.start += int(size)
	c.pipelines = c.pipelines || c.start < c.end
	c.posted, c.skipped, c.spare = x.req.Method == http.MethodPost, 0, nil
	return x, serve
}

// peekSize is how many bytes net/http waits for between requests. It does not answer fewer. After a POST
// it ignores CR and LF among them, which old clients send (RFC 9112, 2.2).
const peekSize = 4

func (c *conn) skipSlack() {
	for ; c.posted && c.skipped < peekSize && c.start < c.end && (c.in[c.start] == '\r' || c.in[c.start] == '\n'); c.skipped++ {
		c.start++
	}
}

// await sends the last answer if that is held, and waits for the first bytes of a request.
func (c *conn) await() fate {
	now := time.Now()
	if c.idleEnd.IsZero() {
		c.idleEnd = now.Add(c.server.cfg.HTTP.IdleTimeout)
	}
	deadline := now.Add(min(linger, c.idleEnd.Sub(now)))
	c.mu.Lock()
	if c.state == busy && c.server.awake.Load() > crowd || c.unwanted() {
		deadline = longAgo // TLS still gives what it has read ahead
	}
	c.state = waiting
	_ = c.wire.SetReadDeadline(deadline) // under mu, or it could undo a dismissal
	c.mu.Unlock()

	n, err := c.nc.Read(c.in[:])
	if c.start, c.end = 0, n; c.wire.Flush() != nil {
		return finish
	}
	switch {
	case n > 0:
		c.mu.Lock()
		c.state = busy
		c.mu.Unlock()
		return serve
	case errors.Is(err, os.ErrDeadlineExceeded) && time.Now().Before(c.idleEnd):
		return park
	}
	return finish
}

// unwanted reports whether the connection is to take no further request. It needs mu.
func (c *conn) unwanted() bool { return c.dismissed != nil || c.server.closing.Load() }

// awaitBytes waits briefly until that many bytes are unread. net/http would meet a lasting error too.
func (c *conn) awaitBytes(size int) error {
	if c.end-c.start >= size {
		return nil
	}
	c.start, c.end = 0, copy(c.in[:], c.in[c.start:c.end])
	_ = c.wire.SetReadDeadline(time.Now().Add(lateBody))
	for patient := false; ; {
		n, err := c.nc.Read(c.in[c.end:])
		switch c.end += n; {
		case c.end >= size:
			return nil
		case err == nil:
		case patient || !c.server.closing.Load():
			return err
		default: // net/http takes no connection any more
			patient = true
			_ = c.wire.SetReadDeadline(time.Now().Add(c.server.cfg.HTTP.ReadHeaderTimeout))
		}
	}
}

// serve answers a request.
func (c *conn) serve(x *exchange) (next fate) {
	w := &x.writer
	w.reset(x)
	c.begin(x)
	defer func() {
		if v := recover(); v != nil {
			c.logPanic(v)
			w.abandon()
			next, w.recycled = finish, false
		}
		if !c.conclude() && next == serve {
			_ = c.wire.Flush() // the connection ends anyway
			next = finish
		}
		if w.hijacked {
			next = hijacked
		}
		if w.conn, c.idleEnd = nil, (time.Time{}); w.recycled {
			c.spare = x
			return
		}
		_ = x.body.Close() // its bytes are about to be overwritten
		x.cancel()
	}()
	c.server.cfg.HTTP.Handler.ServeHTTP(w, x.req)
	if !w.recycled {
		x.cancel()
	}
	if !w.finish() {
		return finish
	}
	return serve
}

func (c *conn) logPanic(v any) {
	if v == http.ErrAbortHandler { //nolint:errorlint // net/http compares so
		return
	}
	printf := log.Printf
	if l := c.server.cfg.HTTP.ErrorLog; l != nil {
		printf = l.Printf
	}
	printf("http: panic serving %v: %v\n%s", c.remote, v, debug.Stack())
}

// park leaves an idle connection to the goroutine of news. It returns false if the connection has to end.
func (c *conn) park() bool {
	c.wire.Shrink()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.state == gone || c.unwanted() || c.server.news.Change(c.wire, c.id, epoll.Arrived) != nil {
		return false
	}
	c.state = parked
	c.expiry = time.AfterFunc(time.Until(c.idleEnd), func() { c.dismissParked() })
	return true
}

// wake gives a parked connection a goroutine. It needs mu.
func (c *conn) wake() {
	c.expiry.Stop()
	c.state, c.expiry = waiting, nil
	c.server.awake.Add(1)
	go func() {
		_ = c.server.news.Change(c.wire, c.id, epoll.Ended) // fails only on a closed connection
		c.run()
	}()
}

// dismissParked closes the connection if it is parked, and reports whether it was.
func (c *conn) dismissParked() bool {
	c.mu.Lock()
	was := c.state == parked
	if was {
		c.expiry.Stop()
		c.state = waiting // so that no news wakes it
	}
	c.mu.Unlock()
	if was {
		c.close()
	}
	return was
}

// dismiss ends a connection that has no request; with unused, also one that has never had any. If its
// goroutine has to do that, dismiss returns a channel that tells when.
func (c *conn) dismiss(unused bool) <-chan struct{} {
	c.mu.Lock()
	if c.state == busy || c.state == gone || c.turn == 0 && !unused {
		c.mu.Unlock()
		return nil
	}
	if c.dismissed == nil {
		c.dismissed = make(chan struct{})
	}
	done := c.dismissed
	_ = c.wire.SetReadDeadline(longAgo)
	c.mu.Unlock()
	if c.dismissParked() {
		return nil
	}
	return done
}

// quit takes the connection out of the lane. It returns false if that has happened before.
func (c *conn) quit() bool {
	if !c.markGone() {
		return false
	}
	c.server.news.Forget(c.wire)
	_ = c.wire.SetReadDeadline(time.Time{})
	c.wire.Release()
	c.server.remove(c)
	return true
}

func (c *conn) markGone() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	was := c.state
	c.state = gone
	return was != gone
}

func (c *conn) close() {
	if !c.markGone() {
		return
	}
	_ = c.nc.Close() // nothing more can be said
	c.server.remove(c)
	c.noteLeft()
	if c.dismissed != nil { // nobody sets it any more
		close(c.dismissed)
	}
}

func (c *conn) noteLeft() {
	if left := c.server.cfg.Left; left != nil {
		left()
	}
}
