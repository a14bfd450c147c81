package transport

import (
	"container/list"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync"
	"syscall"

	"github.com/tenement-fleet/tenement/consensus/secret"
	"github.com/tenement-fleet/tenement/internal/wire"
)

// conn is one TCP connection under TLS. Close removes it from its set.
type conn struct {
	net.Conn
	set *conns

	// Guarded by set.mu.
	unproven *list.Element // in set.unproven, until the peer has proven its id
	evicted  bool
	ca       string // fingerprint of the CA that signed the peer's certificate
	release  func() // see conns.use

	// Set once, before the connection is handed on.
	peer  string // the node id
	proto string
}

// NetConn is for [wire.Under].
func (c *conn) NetConn() net.Conn { return c.Conn }

// Close ends the connection.
func (c *conn) Close() error {
	c.set.remove(c)
	return c.Conn.Close()
}

// SyscallConn gives the socket to a connection pool, which checks whether the peer has closed it
// before using it again.
func (c *conn) SyscallConn() (syscall.RawConn, error) {
	if sc, ok := c.Conn.(syscall.Conn); ok {
		return sc.SyscallConn()
	}
	return nil, errors.ErrUnsupported
}

// conns is every connection of a transport.
type conns struct {
	mu       sync.Mutex
	all      map[*conn]struct{}
	unproven list.List // accepted connections, oldest first
	max      int       // of unproven
	trusted  map[string]bool
	closed   bool
}

// accepted adds a connection that was made to this node. If too many are unproven it closes the
// oldest: an honest handshake takes milliseconds, so the oldest is the least likely to be one.
func (s *conns) accepted(raw net.Conn) (*conn, bool) {
	s.mu.Lock()
	c, ok := s.add(raw)
	var oldest *conn
	if ok {
		c.unproven = s.unproven.PushBack(c)
		if s.unproven.Len() > s.max {
			oldest = s.unproven.Front().Value.(*conn)
			oldest.evicted = true
		}
	}
	s.mu.Unlock()
	if oldest != nil {
		_ = oldest.Close()
	}
	return c, ok
}

// dialled adds a connection that this node made.
func (s *conns) dialled(raw net.Conn) (*conn, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.add(raw)
}

func (s *conns) add(raw net.Conn) (*conn, bool) {
	if s.closed {
		_ = raw.Close()
		return nil, false
	}
	c := &conn{Conn: wire.New(raw), set: s}
	s.all[c] = struct{}{}
	return c, true
}

// prove notes the peer of c, by the certificates that TLS has verified.
func (s *conns) prove(c *conn, state tls.ConnectionState) error {
	if len(state.VerifiedChains) == 0 {
		return errors.New("the peer showed no certificate")
	}
	chain := state.VerifiedChains[0]
	id, err := secret.NodeID(chain[0])
	if err != nil {
		return err
	}
	ca := secret.Fingerprint(chain[len(chain)-1])
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return ErrClosed
	}
	if !s.trusted[ca] {
		// The secret was removed while the handshake was under way.
		return fmt.Errorf("%w: its secret has been removed", ErrCertificate)
	}
	c.peer, c.proto, c.ca = id, state.NegotiatedProtocol, ca
	if c.unproven != nil {
		s.unproven.Remove(c.unproven)
		c.unproven = nil
	}
	return nil
}

// use makes c call release when it is closed; at once if it is closed already.
func (s *conns) use(c *conn, release func()) {
	s.mu.Lock()
	_, open := s.all[c]
	if open {
		c.release = release
	}
	s.mu.Unlock()
	if !open {
		release()
	}
}

func (s *conns) remove(c *conn) {
	s.mu.Lock()
	delete(s.all, c)
	if c.unproven != nil {
		s.unproven.Remove(c.unproven)
		c.unproven = nil
	}
	release := c.release
	c.release = nil
	s.mu.Unlock()
	if release != nil {
		release()
	}
}

func (s *conns) wasEvicted(c *conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return c.evicted
}

// trust sets the trusted CAs, and ends connections under others.
func (s *conns) trust(cas []*secret.CA) {
	trusted := make(map[string]bool, len(cas))
	for _, ca := range cas {
		trusted[ca.Fingerprint()] = true
	}
	s.mu.Lock()
	s.trusted = trusted
	s.mu.Unlock()
	s.closeIf(func(c *conn) bool { return c.ca != "" && !trusted[c.ca] })
}

// disconnect ends all connections from and to a node.
func (s *conns) disconnect(node string) {
	s.closeIf(func(c *conn) bool { return c.peer == node })
}

func (s *conns) closeAll() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.closeIf(func(*conn) bool { return true })
}

func (s *conns) closeIf(which func(*conn) bool) {
	var out []*conn
	s.mu.Lock()
	for c := range s.all {
		if which(c) {
			out = append(out, c)
		}
	}
	s.mu.Unlock()
	for _, c := range out {
		_ = c.Close()
	}
}
