// Package listen serves the ports that services ask for with listen. It reads from a connection's first
// bytes which instance is meant, and leaves the rest to the proxy.
package listen

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/listeners"
	"github.com/tenement-fleet/tenement/proxy"
	"github.com/tenement-fleet/tenement/proxy/route"
	"github.com/tenement-fleet/tenement/proxy/stream"
)

// DefaultRetry is the time after which a port that could not be opened is tried again.
const DefaultRetry = 2 * time.Second

// Config is what Ports need. All fields but Host and Retry must be set.
type Config struct {
	// Host is the address to listen on; empty means all.
	Host    string
	Proxy   *proxy.Proxy
	Router  *route.Router
	Streams *stream.Set
	// Certificate returns the certificate for a name, or nil if there is none that clients trust.
	Certificate func(name string) *tls.Certificate
	// Fallback returns a certificate of the cluster's own.
	Fallback func(*tls.ClientHelloInfo) (*tls.Certificate, error)
	Retry    time.Duration
	Logger   *slog.Logger
}

// Ports are the open ports of a node. Its methods may be called from several goroutines.
type Ports struct {
	cfg    Config
	ctx    context.Context // ends with the Ports
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu       sync.Mutex
	wanted   map[string]*port // by service
	serving  chan struct{}    // closed by Serve
	stopped  bool
	retry    *time.Timer
	greeting int           // connections that are accepted, and neither joined nor refused
	settled  chan struct{} // closed when greeting comes to zero; nil unless somebody waits
}

// port is the port of one service.
type port struct {
	number   int
	listener *net.TCPListener // nil while it can't be opened
	err      error
	since    time.Time // of err
}

// New returns Ports without any port. Close frees them.
func New(cfg Config) *Ports {
	if cfg.Retry <= 0 {
		cfg.Retry = DefaultRetry
	}
	p := &Ports{cfg: cfg, wanted: make(map[string]*port), serving: make(chan struct{})}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	return p
}

// Serve begins to accept. Until then connections wait in the backlogs.
func (p *Ports) Serve() { close(p.serving) }

// Put opens, changes or closes the port of a service; 0 is none. Open connections go on.
func (p *Ports) Put(service string, number int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.put(service, number) {
		p.open()
	}
}

// Reset makes the ports those of exactly these services.
func (p *Ports) Reset(services iter.Seq[*api.Service]) {
	p.mu.Lock()
	defer p.mu.Unlock()
	gone := maps.Clone(p.wanted)
	for s := range services {
		p.put(s.Name, s.Listen)
		delete(gone, s.Name)
	}
	for service := range gone {
		p.put(service, 0)
	}
	p.open()
}

// put reports whether it has changed anything. It needs mu.
func (p *Ports) put(service string, number int) bool {
	have := p.wanted[service]
	if p.stopped || have == nil && number == 0 || have != nil && have.number == number {
		return false
	}
	if have != nil && have.listener != nil {
		_ = have.listener.Close() // nothing is written
	}
	if delete(p.wanted, service); number != 0 {
		p.wanted[service] = &port{number: number}
	}
	return true
}

// open tries each port that is not open, and again later if one fails. It needs mu.
func (p *Ports) open() {
	if p.retry != nil {
		p.retry.Stop()
	}
	failed := false
	for _, service := range slices.Sorted(maps.Keys(p.wanted)) {
		port := p.wanted[service]
		if port.listener != nil || p.stopped {
			continue
		}
		ln, err := p.listen(port.number)
		if port.listener, port.err = ln, err; err == nil {
			p.wg.Go(func() { p.accept(ln, service) })
			continue
		}
		if failed = true; port.since.IsZero() {
			port.since = time.Now()
			p.cfg.Logger.Warn("a service's port can't be opened, and is tried again", "service", service, "port", port.number, "error", err)
		}
	}
	if failed {
		p.retry = time.AfterFunc(p.cfg.Retry, func() {
			p.mu.Lock()
			defer p.mu.Unlock()
			p.open()
		})
	}
}

func (p *Ports) address(number int) string { return net.JoinHostPort(p.cfg.Host, strconv.Itoa(number)) }

func (p *Ports) shelfName(number int) string { return "listen " + p.address(number) }

// listen takes the listener that the last node has left, or makes one.
func (p *Ports) listen(number int) (_ *net.TCPListener, err error) {
	var ln net.Listener
	if f := p.cfg.Streams.Unshelve(p.shelfName(number)); f != nil {
		defer f.Close() //nolint:errcheck // the listener has a copy
		ln, err = net.FileListener(f)
	} else {
		var lc net.ListenConfig
		lc.SetMultipathTCP(false) // as on the other ports
		ln, err = lc.Listen(p.ctx, "tcp", p.address(number))
	}
	if err != nil {
		return nil, err
	}
	return ln.(*net.TCPListener), nil
}

// accept goes on whatever error it meets, until the listener is closed.
func (p *Ports) accept(ln *net.TCPListener, service string) {
	select {
	case <-p.serving:
	case <-p.ctx.Done():
		return
	}
	for pause := time.Duration(0); ; {
		conn, err := ln.AcceptTCP()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err == nil {
			pause = 0
			p.take(conn, service, nil)
			continue
		}
		if pause = min(max(2*pause, 5*time.Millisecond), time.Second); pause < time.Second {
			p.cfg.Logger.Error("connections can't be accepted, trying again", "service", service, "error", err, "retry_in", pause)
		}
		select {
		case <-time.After(pause):
		case <-p.ctx.Done():
			return
		}
	}
}

// take gives a connection a place and a goroutine. Early is what has been read from it.
func (p *Ports) take(conn net.Conn, service string, early []byte) {
	v := &visitor{cfg: &p.cfg, conn: conn, service: service, read: early}
	if tcp, ok := conn.RemoteAddr().(*net.TCPAddr); ok {
		v.addr = tcp.AddrPort().Addr().Unmap().WithZone("")
	}
	v.again = func(conn net.Conn, early []byte) { p.take(conn, service, early) }
	var err error
	if v.place, err = p.cfg.Streams.Admit(conn, stream.Client{Name: v.network(), Outside: true}); err != nil {
		stream.Reset(conn)
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ctx.Err() != nil || p.stopped && early != nil { // a stopped node knows of no later guard
		v.place.Leave()
		stream.Reset(conn)
		return
	}
	p.greeting++
	p.wg.Go(func() {
		v.serve(p.ctx)
		v.place.Leave()
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.greeting--; p.greeting == 0 && p.settled != nil {
			close(p.settled)
			p.settled = nil
		}
	})
}

// Stop closes the ports for good. With shelve it leaves them to the next node, so that no connection is
// refused. Connections that are accepted go on.
func (p *Ports) Stop(shelve bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for service, port := range p.wanted {
		if shelve && port.listener != nil {
			if err := p.cfg.Streams.Shelve(p.shelfName(port.number), port.listener); err != nil {
				p.cfg.Logger.Warn("a service's port is closed until the successor opens it", "service", service, "error", err)
			}
		}
		p.put(service, 0)
	}
	p.stopped = true
	p.open() // ends the retries
}

// AwaitSettled returns when every accepted connection is joined or refused, or with ctx's cause.
func (p *Ports) AwaitSettled(ctx context.Context) error {
	p.mu.Lock()
	if p.greeting > 0 && p.settled == nil {
		p.settled = make(chan struct{})
	}
	settled := p.settled
	p.mu.Unlock()
	if settled == nil {
		return nil
	}
	select {
	case <-settled:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Close closes the ports, and ends the connections that are not joined yet.
func (p *Ports) Close() {
	p.Stop(false)
	p.mu.Lock()
	p.cancel()
	p.mu.Unlock()
	p.wg.Wait()
}

// Any reports whether a service asks for a port.
func (p *Ports) Any() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.wanted) > 0
}

// Problems returns a problem for each port that is not open on this server, which has that name.
func (p *Ports) Problems(server string) (out []api.Health) {
	failed := make(map[string]port)
	p.mu.Lock()
	for service, port := range p.wanted {
		if port.err != nil {
			failed[service] = *port
		}
	}
	p.mu.Unlock()
	for _, service := range slices.Sorted(maps.Keys(failed)) {
		port := failed[service]
		out = append(out, api.Health{
			About: "service " + service, State: "port closed", Since: port.since,
			Reason: fmt.Sprintf("server %s can't listen on port %d, and tries again: %s", server, port.number, port.explain()),
		})
	}
	return out
}

func (p *port) explain() string {
	switch {
	case errors.Is(p.err, syscall.EADDRINUSE):
		return "it is in use by " + listeners.HolderOf(p.number) + ": stop that, or change listen"
	case errors.Is(p.err, syscall.EACCES):
		return "its user may not open ports below 1024: serve as root or by the service of 'sudo ten install', or change listen"
	}
	return p.err.Error()
}
