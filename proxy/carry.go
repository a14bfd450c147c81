package proxy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/proxy/route"
	"github.com/tenement-fleet/tenement/proxy/stream"
	"github.com/tenement-fleet/tenement/proxy/upstream"
)

// StreamSource is the address from which programs on a loopback see TCP connections come. Databases
// trust 127.0.0.1.
var StreamSource = netip.AddrFrom4([4]byte{127, 0, 10, 1})

// streamDial bounds making a connection to a program.
const streamDial = 10 * time.Second

// Destination is where a TCP connection goes.
type Destination struct {
	Service string
	// ID names the instance. Without it the weights choose one.
	ID string
	// Pick, if set, chooses in place of [route.Service.Pick], such as among the instances that a client
	// may reach.
	Pick func(avoid *route.Target) *route.Target
	// Port is a port of the instance; 0 is its endpoint. An instance that is not on a private network
	// has no other.
	Port int
	// Host is the name that the client has asked for, for the access log.
	Host string
	// Speaks is set by a caller that has read the client's first bytes.
	Speaks Speaks

	peek func() []byte // returns them otherwise
}

// Carry joins a TCP connection to an instance, on this node or another, and wakes the instance if need
// be. It takes the connection over and returns once bytes flow, or with the reason why it has reset the
// connection. The connection outlives ctx. Caller is what the connection is counted by, for its bound.
func (p *Proxy) Carry(ctx context.Context, conn net.Conn, caller string, to Destination) error {
	place, err := p.streams.Admit(conn, stream.Client{Name: caller})
	if err == nil {
		defer place.Leave()
		to.peek = func() []byte { return stream.Peek(conn) }
		err = p.Join(ctx, place, conn.RemoteAddr(), to, func(*stream.End) (stream.End, error) { return stream.End{Conn: conn}, nil })
	}
	if err != nil {
		stream.Reset(conn)
	}
	return err
}

// Join is Carry for a client that has its place. Once the program is reached, greet returns the client's
// end. After an error the caller still has the client's connection.
func (p *Proxy) Join(ctx context.Context, place *stream.Place, from net.Addr, to Destination, greet func(program *stream.End) (stream.End, error)) error {
	info := stream.Info{Address: from.String(), Host: to.Host, Began: p.now()}
	var errGreet error
	err := p.reach(ctx, to, false, func(target *route.Target, backend *route.Backend, program stream.End) {
		if info.Instance = target.Ref(); backend.Peer != nil {
			info.Node = backend.Endpoint.Address
		}
		var client stream.End
		if client, errGreet = greet(&program); errGreet != nil {
			stream.Reset(program.Conn)
			return
		}
		place.Join(info, client, program)
	})
	if err = cmp.Or(err, errGreet); err == nil {
		return nil
	}
	reason := stream.ReasonUnavailable
	if errGreet != nil {
		reason = stream.ReasonHandshake
	} else if failureOf(err).status == http.StatusNotFound {
		reason = stream.ReasonUnknown
	}
	p.RefuseStream(reason, info.Address, to.Service, err)
	return fmt.Errorf("connect to service %s: %w", to.Service, err)
}

// RefuseStream counts and logs a TCP connection that reaches no instance. Its client can't be told why.
func (p *Proxy) RefuseStream(reason stream.Reason, client, service string, why error) {
	p.streams.Refused(reason)
	switch {
	case errors.Is(why, errClientGone):
	case p.logLimit.Allow():
		p.log.Info("TCP connection refused", "service", service, "client", client, "reason", why)
	default:
		p.metrics.unlogged.Inc()
	}
}

// reach connects to an instance as a request would, and calls join while the instance is claimed.
// Nothing of the client's has been sent before, so every failure may be followed by another attempt.
func (p *Proxy) reach(ctx context.Context, to Destination, peer bool, join func(*route.Target, *route.Backend, stream.End)) error {
	c, err := p.streamCall(ctx, to, peer)
	if err != nil {
		return err
	}
	for dials := 0; ; {
		target, backend, err := c.acquire() //nolint:contextcheck // the call carries it
		if err != nil {
			return err
		}
		var program stream.End
		if backend.Peer != nil {
			if program, err = c.dialPeer(ctx, target, backend, &to); errors.Is(err, errSpeaks) {
				to.look()
				program, err = c.dialPeer(ctx, target, backend, &to)
			}
		} else if err = c.awaitReady(ctx, backend, &to); err == nil {
			program.Conn, err = c.dialProgram(ctx, backend.Endpoint, to.Port)
		}
		if err == nil {
			join(target, backend, program)
		}
		target.Release(backend, p.now())
		switch {
		case err == nil, c.gone():
			return err
		case c.unreached(backend, err):
		case errors.Is(err, upstream.ErrNotSent) && dials < maxDials && !isTimeout(err):
			dials++
		case errors.Is(err, errPeerFailed) && c.target == nil && dials < maxCrashes:
			dials++
		default:
			return err
		}
		p.metrics.retries.Inc()
		if c.avoid = target; backend.Peer == nil {
			c.failed = backend
		}
	}
}

// streamCall returns a call that only chooses, wakes and claims. Its request is empty.
func (p *Proxy) streamCall(ctx context.Context, to Destination, peer bool) (*call, error) {
	c := &call{p: p, r: new(http.Request).WithContext(ctx), peer: peer, picker: to.Pick, woken: true} // a woken call begins no trace
	var ok bool
	if c.service, ok = p.router.Service(to.Service); ok {
		c.spec = c.service.Spec()
	}
	if ok = c.spec != nil; ok && to.ID != "" {
		c.target, ok = c.service.Target(to.ID)
	}
	switch {
	case !ok && peer:
		return nil, errMovedOn
	case !ok:
		return nil, &failure{status: http.StatusNotFound, cause: fmt.Errorf("there is no instance %s:%s", to.Service, cmp.Or(to.ID, "*"))}
	}
	return c, nil
}

// dialProgram connects to a program of this node.
func (c *call) dialProgram(ctx context.Context, ep api.Endpoint, port int) (net.Conn, error) {
	own := ep
	ep, err := c.atPort(ep, port)
	if err != nil {
		return nil, err
	}
	dialer := net.Dialer{Deadline: time.Now().Add(streamDial), KeepAlive: -1}
	switch addr := addressOf(ep).Addr(); {
	case addr.Is4(), ep.Network == string(api.NetworkPrivate): // which puts an address of its own in this one's place
		dialer.LocalAddr, dialer.Control = &net.TCPAddr{IP: StreamSource.AsSlice()}, stream.LatePort
	case addr.IsLoopback():
		return nil, errors.New("the program listens on ::1 only, where it would take every client for a local one: let it listen on 127.0.0.1")
	}
	conn, err := upstream.Dial(ctx, ep, &dialer)
	if err != nil && ep == own { // another port that is closed says nothing about the program
		return nil, fmt.Errorf("%w: %w", upstream.ErrNotSent, err)
	}
	return conn, err
}

// addressOf returns the address of an endpoint on the node's network; zero for any other.
func addressOf(ep api.Endpoint) netip.AddrPort {
	addr, _ := netip.ParseAddrPort(ep.Address)
	return addr
}

// atPort returns the endpoint for a port of an instance.
func (c *call) atPort(ep api.Endpoint, port int) (api.Endpoint, error) {
	if port == 0 || port == int(addressOf(ep).Port()) {
		return ep, nil
	}
	if other, ok := ep.WithPort(port); ok {
		return other, nil
	}
	return ep, fmt.Errorf(`port %d is not that of service %s: only with network = "private" a program has further ones`, port, c.spec.Name)
}
