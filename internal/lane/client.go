package lane

import (
	"io"
	"time"

	"github.com/tenement-fleet/tenement/internal/epoll"
	"github.com/tenement-fleet/tenement/internal/wire"
)

// This file notices that a client has gone while its request is answered. Nobody reads from the
// connection meanwhile: the kernel tells the Server's goroutine of news.

const stillThere = "HTTP/1.1 100 Continue\r\n\r\n"

// hear takes news of the connection.
func (c *conn) hear(news epoll.News) {
	c.mu.Lock()
	defer c.mu.Unlock()
	fresh := news &^ c.news &^ epoll.Arrived
	c.news |= fresh
	switch {
	case c.state == parked:
		c.wake()
	case c.cancel != nil && fresh != 0:
		c.doubt()
	}
}

// begin notes that a handler is about to run.
func (c *conn) begin(x *exchange) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.turn++
	c.cancel = x.cancel
	x.writer.turn, x.writer.last = c.turn, c.unwanted()
	if c.news != 0 {
		c.doubt()
	}
}

// conclude notes that the handler has returned. It reports whether the client is still there.
func (c *conn) conclude() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cancel, c.waiter = nil, nil
	return !c.left
}

// doubt acts on the end of the client's side during a request. It needs mu.
func (c *conn) doubt() {
	turn := c.turn
	if c.news&epoll.Broken != 0 {
		go c.lose(turn)
	} else {
		listens := wire.Listening(c.wire)
		time.AfterFunc(c.server.cfg.Patience, func() { c.probe(turn, listens) })
	}
}

// maxFarewell is the size of the alert with which a client ends TLS.
const maxFarewell = 31

// probe sends a 100 Continue to a client that sends no more. One that has gone resets the connection.
// Within an answer that is impossible, and the client counts as gone unless it takes the answer or has sent
// another request.
func (c *conn) probe(turn uint64, listens func() bool) {
	c.sending.Lock()
	asked := c.answered < turn && c.server.cfg.Patience > 0
	if asked {
		_, _ = io.WriteString(c.nc, stillThere) // a failure comes as news
	}
	c.sending.Unlock()
	if asked || c.server.cfg.Patience > 0 && listens() {
		return
	}
	if unread := c.wire.Unread(); unread == 0 || c.tls != nil && unread <= maxFarewell {
		c.lose(turn)
	}
}

// noteAnswer notes that the final answer of a turn is about to be sent.
func (c *conn) noteAnswer(turn uint64) {
	c.sending.Lock()
	defer c.sending.Unlock()
	c.answered = turn
}

// lose cancels the request of a turn, if that is still being answered.
func (c *conn) lose(turn uint64) {
	c.mu.Lock()
	if c.turn != turn || c.cancel == nil || c.state == gone {
		c.mu.Unlock()
		return
	}
	c.left = true
	c.cancel()
	waiter := c.waiter
	c.mu.Unlock()
	if waiter != nil {
		waiter.Abort()
	}
}

// Aborter is something that a handler waits for on its client's behalf.
type Aborter interface{ Abort() }

// Watch has a aborted when the client goes, until Unwatch. It does what context.AfterFunc would, without
// its allocations, for one Aborter at a time.
func (w *Writer) Watch(a Aborter) {
	c := w.conn
	c.mu.Lock()
	c.waiter = a
	left := c.left
	c.mu.Unlock()
	if left {
		a.Abort()
	}
}

// Unwatch ends Watch. It returns false if the client has gone: then Abort is called, or was.
func (w *Writer) Unwatch() bool {
	c := w.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	c.waiter = nil
	return !c.left
}
