// Package lane serves ordinary HTTP/1.1 requests at half the cost of net/http, with the same handler
// and the same bytes. It refuses nothing: at the first unusual request, net/http gets the connection.
// DESIGN.md says how and why.
package lane

import (
	"context"
	"crypto/tls"
	"maps"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tenement-fleet/tenement/internal/epoll"
	"github.com/tenement-fleet/tenement/internal/wire"
)

// Config is what a [Server] needs.
type Config struct {
	// HTTP gives Handler and ErrorLog. It must have a ReadHeaderTimeout and an IdleTimeout.
	HTTP *http.Server
	// Pass gives a connection to net/http, which has to read the early bytes first. Used says that
	// the lane has served a request on it.
	Pass func(nc net.Conn, early []byte, used bool)
	// Left is called when a connection that was not passed has been closed or hijacked. It may be nil.
	Left func()
	// Patience is how long a client that sends no more is left without an answer, before a 100 Continue
	// finds out whether it still listens. With 0 such a client has gone.
	Patience time.Duration
}

// Server holds the lanes of one port. Its methods may be called from several goroutines.
type Server struct {
	cfg     Config
	awake   atomic.Int32 // connections that have a goroutine
	closing atomic.Bool
	workers sync.WaitGroup // the goroutine of news

	mu    sync.Mutex
	news  *epoll.Set // made for the first connection
	conns map[uint32]*conn
	last  uint32        // id
	empty chan struct{} // closed once the Server is closing and has no connection
}

// New returns a Server without connections.
func New(cfg Config) *Server {
	return &Server{cfg: cfg, conns: make(map[uint32]*conn), empty: make(chan struct{})}
}

// Take serves a new connection in a lane. Its requests' contexts derive from ctx. The connection is a
// [wire.Conn], or TLS over one after its handshake. Take does not wait. It returns false if the
// connection can have no lane, and then leaves it untouched.
func (s *Server) Take(ctx context.Context, nc net.Conn) bool {
	c := &conn{server: s, nc: nc, wire: wire.Under(nc), base: ctx, remote: nc.RemoteAddr().String()}
	if c.wire == nil || !c.wire.Engage() {
		return false
	}
	if tc, ok := nc.(*tls.Conn); ok {
		c.tls = new(tc.ConnectionState())
	}
	c.idleEnd = time.Now().Add(s.cfg.HTTP.ReadHeaderTimeout)
	c.wire.OnClose(func() { c.hear(epoll.Broken) }) //nolint:contextcheck // c has it
	if !s.add(c) {
		c.wire.Release()
		return false
	}
	s.awake.Add(1)
	go c.run() //nolint:contextcheck // c has it
	return true
}

func (s *Server) add(c *conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closing.Load() {
		return false
	}
	if s.news == nil {
		news, err := epoll.New()
		if err != nil {
			return false // descriptors are short; the next connection tries again
		}
		s.news = news
		s.workers.Go(func() { news.Report(s.tell) })
	}
	for s.last++; s.conns[s.last] != nil; {
		s.last++
	}
	if c.id = s.last; s.news.Watch(c.wire, c.id, epoll.Ended) != nil {
		return false
	}
	s.conns[c.id] = c
	return true
}

func (s *Server) remove(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, c.id)
	s.noteEmpty()
}

// noteEmpty needs mu.
func (s *Server) noteEmpty() {
	if !s.closing.Load() || len(s.conns) > 0 {
		return
	}
	if s.news != nil {
		s.news.Close()
	}
	close(s.empty)
}

func (s *Server) tell(id uint32, news epoll.News) {
	s.mu.Lock()
	c := s.conns[id]
	s.mu.Unlock()
	if c != nil {
		c.hear(news)
	}
}

func (s *Server) all() []*conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.conns))
}

// dismissal bounds how long CloseIdle waits. A connection may still be sending its last answer.
const dismissal = 100 * time.Millisecond

// CloseIdle closes the connections that have had a request and have none now.
func (s *Server) CloseIdle() {
	var going []<-chan struct{}
	for _, c := range s.all() {
		if gone := c.dismiss(false); gone != nil {
			going = append(going, gone)
		}
	}
	late := time.After(dismissal)
	for _, gone := range going {
		select {
		case <-gone:
		case <-late:
			return
		}
	}
}

// Drain closes the connections without a request, and the others after their answers. Meanwhile it runs
// shutdown, which does the same in net/http. It returns when no connection is left, or ctx ends.
func (s *Server) Drain(ctx context.Context, shutdown func(context.Context) error) error {
	s.stop()
	if err := shutdown(ctx); err != nil {
		return err
	}
	select {
	case <-s.empty:
		return nil
	default:
	}
	select {
	case <-s.empty:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s *Server) stop() {
	s.mu.Lock()
	if !s.closing.Swap(true) {
		s.noteEmpty()
	}
	s.mu.Unlock()
	for _, c := range s.all() {
		c.dismiss(true)
	}
}

// Close closes all connections and cancels their requests. It does not wait for the handlers.
func (s *Server) Close() {
	s.stop()
	for _, c := range s.all() {
		_ = c.wire.Close() // below TLS, whose farewell could wait for the client
	}
	s.mu.Lock()
	if s.news != nil {
		s.news.Close()
	}
	s.mu.Unlock()
	s.workers.Wait()
}
