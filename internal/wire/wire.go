// Package wire is a socket for strict turns: one side speaks, and then waits for the other.
//
// A plain Write and Read ask the kernel for an answer that can't be there yet, and each deadline
// moves a timer. A [Conn] sends its turn from inside the wait for the answer, so the first read finds
// something. It moves its timer only when that would ring too late.
package wire

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// recheck bounds a wait that has not looked at the socket. Go's poller forgets what arrived before a
// wait began, so a side that speaks out of turn is noticed that much later.
const recheck = 50 * time.Millisecond

// Conn is a net.Conn that only passes calls on until [Conn.Engage]. It may lie under TLS. Read, Hold
// and Flush belong to one goroutine; the other methods may be called meanwhile.
type Conn struct {
	net.Conn
	raw syscall.RawConn // nil if there is no socket

	mu      sync.Mutex
	engaged bool
	holding bool
	held    []byte
	limit   time.Time // for sending held
	until   time.Time // the read deadline
	armed   time.Time // the poller's read deadline: never later than until
	soon    bool      // armed is within recheck
	closed  func()

	// The present Read.
	out, in []byte
	n       int
	err     error
	unsent  bool
	step    func(fd uintptr) bool
}

// New returns a Conn over a connection that passes its bytes to a socket unchanged.
func New(nc net.Conn) *Conn {
	c := &Conn{Conn: nc}
	if sc, ok := nc.(syscall.Conn); ok && supported {
		if raw, err := sc.SyscallConn(); err == nil {
			c.raw = raw
		}
	}
	return c
}

// Under returns the Conn that nc is or lies over, or nil. It follows NetConn methods, as TLS has one.
func Under(nc net.Conn) *Conn {
	for {
		switch c := nc.(type) {
		case *Conn:
			return c
		case interface{ NetConn() net.Conn }:
			nc = c.NetConn()
		default:
			return nil
		}
	}
}

// SyscallConn implements syscall.Conn.
func (c *Conn) SyscallConn() (syscall.RawConn, error) {
	if sc, ok := c.Conn.(syscall.Conn); ok {
		return sc.SyscallConn()
	}
	return nil, errors.ErrUnsupported
}

// Engage makes Hold work and read deadlines cheap. It reports whether the connection allows that.
// From now on only the Conn may read from the socket.
func (c *Conn) Engage() bool {
	if c.raw == nil {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.engaged = true; c.step == nil {
		c.step = c.takeTurn
	}
	return true
}

// Release undoes Engage, and returns the connection below. Nothing may be held.
func (c *Conn) Release() net.Conn {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.engaged {
		c.engaged, c.held, c.closed = false, nil, nil
		c.arm(c.until)
	}
	return c.Conn
}

// OnClose has f called after each Close, until Release. An epoll set says nothing of a socket that this
// process closes.
func (c *Conn) OnClose(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = f
}

// Close implements net.Conn.
func (c *Conn) Close() error {
	err := c.Conn.Close()
	c.mu.Lock()
	closed := c.closed
	c.mu.Unlock()
	if closed != nil {
		closed()
	}
	return err
}

// Unread returns how many bytes wait in the socket; 0 if that is not known.
func (c *Conn) Unread() (n int) {
	if c.raw != nil {
		_ = c.raw.Control(func(fd uintptr) { n = unread(fd) })
	}
	return n
}

// Hold keeps what is written from now on, until the next Read or Flush sends it. That must be the end of
// a turn. If the socket does not take it at once, sending may last until limit; zero is no limit. Hold
// does nothing unless the Conn is engaged.
func (c *Conn) Hold(limit time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.engaged && !c.holding {
		c.holding, c.held, c.limit, c.unsent = true, c.held[:0], limit, true
	}
}

// Unsent reports whether none of what was last held has been sent.
func (c *Conn) Unsent() bool { return c.unsent }

// Write implements net.Conn.
func (c *Conn) Write(p []byte) (int, error) {
	c.mu.Lock()
	if c.holding {
		c.held = append(c.held, p...)
		c.mu.Unlock()
		return len(p), nil
	}
	c.mu.Unlock()
	return c.Conn.Write(p)
}

// WriteAhead writes as much of p as the socket takes at once, and returns how much that is. The kernel
// keeps it back until the next write, for 200 ms at most. Nothing may be held.
func (c *Conn) WriteAhead(p []byte) (n int) {
	if c.raw != nil && len(p) > 0 {
		_ = c.raw.Control(func(fd uintptr) { n = sendAhead(fd, p) }) // the next write meets an error too
	}
	return n
}

// Flush sends what is held.
func (c *Conn) Flush() error {
	if !c.unsent {
		return nil
	}
	c.take()
	return c.sendRest()
}

// Shrink frees the buffer of an idle connection. Nothing may be held.
func (c *Conn) Shrink() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.held = nil
}

// take ends the holding, and reports whether the Conn is engaged.
func (c *Conn) take() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.holding {
		c.holding, c.out = false, c.held
		if !c.soon {
			c.arm(earlier(c.until, time.Now().Add(recheck)))
			c.soon = true
		}
	}
	return c.engaged
}

// sendRest sends what the socket has not taken at once.
func (c *Conn) sendRest() error {
	out := c.out
	if c.out = nil; len(out) == 0 {
		return nil
	}
	if !c.limit.IsZero() {
		_ = c.SetWriteDeadline(c.limit) // fails only on a closed connection
		defer func() { _ = c.SetWriteDeadline(time.Time{}) }()
	}
	n, err := c.Conn.Write(out)
	c.unsent = c.unsent && n == 0
	return err
}

// Read implements net.Conn. It first sends what is held, whatever the read deadline.
func (c *Conn) Read(p []byte) (int, error) {
	if !c.take() || len(p) == 0 {
		if err := c.sendRest(); err != nil {
			return 0, err
		}
		return c.Conn.Read(p)
	}
	for {
		c.in, c.n, c.err = p, 0, nil
		err := c.raw.Read(c.step)
		c.in = nil
		early := err != nil && errors.Is(err, os.ErrDeadlineExceeded) && c.rearm()
		switch {
		case len(c.out) > 0 && c.err == nil:
			if failed := c.sendRest(); failed != nil {
				return 0, failed
			}
		case early:
		case err != nil:
			return 0, err
		case c.err != nil:
			c.out = nil
			return 0, &net.OpError{Op: "read", Net: c.LocalAddr().Network(), Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: c.err}
		case c.n == 0:
			return 0, io.EOF
		default:
			return c.n, nil
		}
	}
}

// takeTurn runs when a wait begins, and whenever the poller has news. It returns false to wait.
func (c *Conn) takeTurn(fd uintptr) (done bool) {
	if len(c.out) > 0 {
		n, errno := send(fd, c.out)
		if errno != 0 && errno != syscall.EAGAIN {
			c.err = os.NewSyscallError("write", errno)
		}
		c.unsent = c.unsent && n == 0
		if c.out = c.out[n:]; len(c.out) == 0 {
			c.out = nil
		}
		return c.out != nil
	}
	var errno syscall.Errno
	if c.n, errno = receive(fd, c.in); errno != 0 && errno != syscall.EAGAIN {
		c.err = os.NewSyscallError("read", errno)
	}
	return errno != syscall.EAGAIN
}

// rearm is for a poller's deadline that has passed. It reports whether the true one is still to come.
func (c *Conn) rearm() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.until.IsZero() && !time.Now().Before(c.until) {
		return false
	}
	c.arm(c.until)
	return true
}

// arm sets the poller's deadline. It needs mu.
func (c *Conn) arm(t time.Time) {
	c.armed, c.soon = t, false
	_ = c.Conn.SetReadDeadline(t) // fails only on a closed connection, which Read will find
}

// SetReadDeadline implements net.Conn.
func (c *Conn) SetReadDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.until = t; !c.engaged {
		c.armed = t
		return c.Conn.SetReadDeadline(t)
	}
	if !t.IsZero() && (c.armed.IsZero() || t.Before(c.armed)) {
		c.arm(t)
	}
	return nil
}

// SetDeadline implements net.Conn.
func (c *Conn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

// earlier returns the earlier one of a deadline, which may be zero, and a time.
func earlier(deadline, t time.Time) time.Time {
	if !deadline.IsZero() && deadline.Before(t) {
		return deadline
	}
	return t
}
