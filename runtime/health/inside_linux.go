package health

import (
	"context"
	"fmt"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/listeners"
)

// Private is a private network in which a program is awaited. Every listener there is the program's or ten's.
type Private struct {
	ID string
	// Address is the program's own. Ten is that of ten's listeners.
	Address, Ten netip.Addr
	// Do calls a function on a thread inside.
	Do    func(func() error) error
	Ports Ports
}

// inside is what the prober knows of a waiter's private network.
type inside struct {
	Private
	choice choice

	mu   sync.Mutex // the waiter may leave during a look
	diag int        // a sock_diag socket inside; -1: there is none, or no longer
}

// WaitPrivate is [Readiness.Wait] for a program in a private network, whose port may have to be found.
func (r *Readiness) WaitPrivate(ctx context.Context, p Private, socket string) (api.Endpoint, error) {
	in := &inside{Private: p, choice: choice{Ports: p.Ports}}
	if err := p.Do(func() error {
		in.diag, _ = unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_SOCK_DIAG) // else /proc is read
		return nil
	}); err != nil {
		return api.Endpoint{}, fmt.Errorf("wait for listen: %w", err)
	}
	defer func() {
		in.mu.Lock()
		defer in.mu.Unlock()
		if in.diag >= 0 {
			_ = unix.Close(in.diag) // only read from
		}
		in.diag = -1
	}()
	return r.wait(ctx, &waiter{socket: socket, inside: in})
}

// lookInside looks once for a waiter in a private network.
func (p *prober) lookInside(w *waiter) {
	in := w.inside
	clear(p.hits)
	hit := func(port int, l listener) {
		if l.wildcard && l.addr.Is4() {
			l.addr = in.Address // the program must not take ten for a local client
		}
		if l.addr != in.Ten && (l.addr == in.Address || p.hits[port].addr != in.Address && preferred(l.addr, p.hits[port].addr)) {
			p.hits[port] = l
		}
	}
	if !p.listInside(in, hit) {
		_ = in.Do(func() error { // the next look tries again
			return listeners.Each("/proc/thread-self/net", func(l listeners.Listener) {
				hit(int(l.Addr.Port()), listener{addr: dialable(l.Addr.Addr(), true), wildcard: l.Addr.Addr().IsUnspecified()})
			})
		})
	}
	if port := in.choice.choose(p.hits, time.Now()); port != 0 {
		w.ready <- api.PrivateEndpoint(in.ID, netip.AddrPortFrom(p.hits[port].addr, uint16(port)).String())
	}
}

// listInside lists a network's listeners by sock_diag, and reports whether that has worked.
func (p *prober) listInside(in *inside, hit func(int, listener)) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	if p.how != methodDiag || in.diag < 0 {
		return false
	}
	own := p.diag.fd // the buffers serve all networks
	defer func() { p.diag.fd = own }()
	p.diag.fd = in.diag
	return p.diag.listInet(0, func(port int, l func() listener) { hit(port, l()) }) == nil
}
