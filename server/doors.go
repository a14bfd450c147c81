package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"sync"

	"github.com/tenement-fleet/tenement/internal/listeners"
	"github.com/tenement-fleet/tenement/proxy/front"
	"github.com/tenement-fleet/tenement/server/auth"
	"github.com/tenement-fleet/tenement/server/certificates"
)

// The names of the doors. A successor inherits all but the last two.
const (
	listenerHTTP   = "http"
	listenerAdmin  = "admin"
	listenerTLS    = "tls"       // if there is one
	listenerPassed = "passed on" // requests that still reach the predecessor
	listenerCalls  = "calls"     // connections of programs to port 80 of internal names
)

// door is a listener and the server behind it.
type door struct {
	name string
	net.Listener
	relay *relay // nil for listenerPassed and listenerCalls, which share the relay of listenerHTTP
	http  httpServer
}

// httpServer is a [front.Server] or an [adminServer].
type httpServer interface {
	Serve(net.Listener) error
	Drain(context.Context) error
	Close() error
}

func (s *server) door(name string) *door {
	for _, d := range s.doors {
		if d.name == name {
			return d
		}
	}
	return nil
}

// eachRelay calls f with every door that has a relay.
func (s *server) eachRelay(f func(*door)) {
	for _, d := range s.doors {
		if d.relay != nil {
			f(d)
		}
	}
}

func (s *server) adminSocket() string { return filepath.Join(s.cfg.DataDir, "ten.sock") }

// inheritDoors takes over a predecessor's listeners. A changed data directory is an error, and a
// changed port a warning.
func (s *server) inheritDoors(before *predecessor) error {
	if before == nil {
		return nil
	}
	for name, ln := range before.listeners {
		s.doors = append(s.doors, &door{name: name, Listener: ln, relay: newRelay()})
	}
	web, admin := s.door(listenerHTTP), s.door(listenerAdmin)
	if web == nil || admin == nil {
		return errors.New("inherit listeners: the running server hands over other ones than this version needs")
	}
	if was, is := admin.Addr().String(), s.adminSocket(); was != is {
		return fmt.Errorf("inherit listeners: the data directory was %s and would be %s: that takes a restart", filepath.Dir(was), s.cfg.DataDir)
	}
	if tcp, ok := web.Addr().(*net.TCPAddr); ok && s.cfg.Port != 0 && tcp.Port != s.cfg.Port {
		s.opts.Logger.Warn("the port stays as it is until a restart", "port", tcp.Port, "configured", s.cfg.Port)
	}
	return s.inheritTLS()
}

// inheritTLS keeps the listener of the TLS port unless it is not wanted any more.
func (s *server) inheritTLS() error {
	d := s.door(listenerTLS)
	if d == nil {
		return nil
	}
	tcp, ok := d.Addr().(*net.TCPAddr)
	switch {
	case s.cfg.TLSPort == 0:
		s.doors = slices.DeleteFunc(s.doors, func(other *door) bool { return other == d })
		if err := d.Close(); err != nil {
			return fmt.Errorf("close the TLS port: %w", err)
		}
	case ok && tcp.Port != s.cfg.TLSPort:
		s.opts.Logger.Warn("the TLS port stays as it is until a restart", "port", tcp.Port, "configured", s.cfg.TLSPort)
	}
	return nil
}

// listen opens the listeners that were not inherited.
func (s *server) listen(ctx context.Context) error {
	var lc net.ListenConfig
	lc.SetMultipathTCP(false) // the kernel can't bound how long its clients take nothing
	if s.door(listenerHTTP) == nil {
		ln, err := lc.Listen(ctx, "tcp", net.JoinHostPort(cmp.Or(s.cfg.HTTPBind, s.cfg.Bind), strconv.Itoa(s.cfg.Port)))
		if err != nil {
			return fmt.Errorf("listen for requests: %w", listeners.Explain(err, s.cfg.Port, "port"))
		}
		s.doors = append(s.doors, &door{name: listenerHTTP, Listener: ln, relay: newRelay()})
	}
	if s.door(listenerTLS) == nil && s.cfg.TLSPort != 0 {
		ln, err := lc.Listen(ctx, "tcp", net.JoinHostPort(s.cfg.Bind, strconv.Itoa(s.cfg.TLSPort)))
		if err != nil {
			return fmt.Errorf("listen for requests over TLS: %w", listeners.Explain(err, s.cfg.TLSPort, "tls_port"))
		}
		s.doors = append(s.doors, &door{name: listenerTLS, Listener: ln, relay: newRelay()})
	}
	if s.door(listenerAdmin) == nil {
		ln, err := auth.Listen(ctx, s.adminSocket())
		if err != nil {
			return err
		}
		s.doors = append(s.doors, &door{name: listenerAdmin, Listener: ln, relay: newRelay()})
	}
	return nil
}

// openDoors starts to accept connections. Their requests wait until serve is called.
func (s *server) openDoors(before *predecessor) {
	s.web.Store(s.node.Certificates())
	if before != nil {
		s.doors = append(s.doors, &door{name: listenerPassed, Listener: before})
	}
	s.doors = append(s.doors, &door{name: listenerCalls, Listener: s.calls})
	for _, d := range s.doors {
		switch d.name {
		case listenerCalls:
			d.http = front.New(front.Config{Handler: s.door(listenerHTTP).relay, Bound: newCallsBound(s.cfg, s.opts.Logger), Logger: s.opts.Logger})
		case listenerAdmin:
			d.http = newAdminServer(d.relay, s.opts.Logger)
			d.Listener.(*net.UnixListener).SetUnlinkOnClose(true) // the last server removes the socket
		case listenerPassed:
			d.http = front.New(front.Config{Handler: restoreClient(s.door(listenerHTTP).relay), Bound: s.bound, Logger: s.opts.Logger})
		case listenerTLS:
			d.http = front.New(front.Config{Handler: d.relay, TLS: certificates.TLSConfig(s.web.Load), NoLane: !s.cfg.FastLane, Bound: s.bound, Logger: s.opts.Logger})
		default:
			d.http = front.New(front.Config{Handler: d.relay, NoLane: !s.cfg.FastLane, Bound: s.bound, Logger: s.opts.Logger})
		}
		s.serving.Go(func() {
			if err := d.http.Serve(d.Listener); err != nil && !errors.Is(err, net.ErrClosed) {
				s.opts.Logger.Error("no more requests are taken", "listener", d.name, "error", err)
			}
		})
	}
}

// serve connects the doors to the node: the ports to its proxy, the admin socket to its API.
func (s *server) serve() {
	s.web.Store(s.node.Certificates())
	s.eachRelay(func(d *door) {
		h := s.node.Proxy()
		if d.name == listenerAdmin {
			h = s.node.API()
		}
		d.relay.serve(h)
	})
}

// drain waits for the requests under way at these doors. No new connection is accepted there.
func (s *server) drain(ctx context.Context, these func(*door) bool) error {
	errs := make([]error, len(s.doors))
	var wg sync.WaitGroup
	for i, d := range s.doors {
		if these(d) {
			wg.Go(func() { errs[i] = d.http.Drain(ctx) })
		}
	}
	wg.Wait()
	return errors.Join(errs...)
}
