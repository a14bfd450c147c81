package network

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/tenement-fleet/tenement/api"
)

// callsPort is the port of [Network.Calls]. A program can't listen on it, and none wants to.
const callsPort = 1

// Network is one private network.
type Network struct {
	// Ref is the instance. A build, or a job without an instance, has a made-up id. An instance may have
	// several networks at once: its program's, and those of commands that began while it slept.
	Ref api.Ref
	// ID names it for ever, in endpoints and for [Manager.Adopt].
	ID string
	// Address is the program's own.
	Address netip.Addr

	// DNS and DNSStream are port 53 of [Resolver]. Calls accepts every TCP connection to [Names], and
	// the LocalAddr of such a connection is what the program has dialled. The three exist only with
	// [Config.Serve], and are closed with Done.
	DNS              net.PacketConn
	DNSStream, Calls net.Listener

	file   *os.File
	users  int    // the program and commands; guarded by the manager
	forget func() // ends the dialling of its endpoints
	done   chan struct{}
	once   sync.Once
}

// File returns the namespace, for a program to join. It stays the network's to close.
func (n *Network) File() *os.File { return n.file }

// Do calls f on a thread inside the network. Sockets that f opens stay inside. f must not wait, and
// goroutines that it starts are outside.
func (n *Network) Do(f func() error) error { return within(n.file, f) }

// Done is closed when the network has ended, or is left to the next ten.
func (n *Network) Done() <-chan struct{} { return n.done }

// Hosts returns the text of /etc/hosts.
func (n *Network) Hosts() string {
	text := "127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost ip6-loopback\n"
	if name, err := os.Hostname(); err == nil && name != "localhost" { // programs keep the node's name
		text += n.Address.String() + "\t" + name + "\n"
	}
	return text
}

// ResolverConfig returns the text of /etc/resolv.conf.
func (*Network) ResolverConfig() string {
	return "nameserver " + Resolver.String() + "\nsearch " + api.InternalDomain + "\n"
}

// listen opens ten's listeners. The thread is inside.
//
//nolint:contextcheck // nothing here waits
func (n *Network) listen() (err error) {
	var plain, transparent net.ListenConfig
	plain.SetMultipathTCP(false)
	transparent.SetMultipathTCP(false)
	transparent.Control = func(_, _ string, raw syscall.RawConn) error {
		return control(raw, func(fd int) error { return unix.SetsockoptInt(fd, unix.SOL_IP, unix.IP_TRANSPARENT, 1) })
	}
	ctx, dns := context.Background(), netip.AddrPortFrom(Resolver, 53).String()
	if n.DNS, err = plain.ListenPacket(ctx, "udp4", dns); err != nil {
		return err
	}
	if n.DNSStream, err = plain.Listen(ctx, "tcp4", dns); err != nil {
		return err
	}
	n.Calls, err = transparent.Listen(ctx, "tcp4", netip.AddrPortFrom(Resolver, callsPort).String())
	return err
}

func control(raw syscall.RawConn, f func(fd int) error) (err error) {
	closed := raw.Control(func(fd uintptr) { err = f(int(fd)) })
	return errors.Join(closed, err)
}

// stopListening closes ten's listeners, and Done.
func (n *Network) stopListening() {
	n.once.Do(func() {
		close(n.done)
		for _, s := range []interface{ Close() error }{n.DNS, n.DNSStream, n.Calls} {
			if s != nil {
				_ = s.Close() // whoever serves it may have been first
			}
		}
	})
}

// free closes all that ten holds. The kernel removes the namespace, its veth pair and its route when
// the last process and socket in it are gone.
func (n *Network) free() {
	if n.forget != nil {
		n.forget()
	}
	n.stopListening()
	_ = n.file.Close() // only a name
}

// dial connects to an address inside. One without a host is the program's own. A dialer with any
// LocalAddr asks not to be taken for ten, and gets [StreamSource].
func (n *Network) dial(ctx context.Context, d *net.Dialer, address string) (net.Conn, error) {
	if address != "" && address[0] == ':' {
		address = n.Address.String() + address
	}
	to, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, fmt.Errorf("dial in private network: %w", err)
	}
	from, from6 := Source, source6
	if d.LocalAddr != nil {
		from, from6 = StreamSource, streamSource6
	}
	if to.Addr().Is6() {
		from = from6
	}
	inside := net.Dialer{Timeout: d.Timeout, Deadline: d.Deadline, KeepAlive: d.KeepAlive, KeepAliveConfig: d.KeepAliveConfig}
	// The dialer's socket is exchanged before it connects. So no thread is held while a program is slow to accept.
	inside.Control = func(_, _ string, raw syscall.RawConn) error {
		return control(raw, func(fd int) error { return n.replaceSocket(fd, from) })
	}
	return inside.DialContext(ctx, "tcp", address)
}

// replaceSocket makes fd a socket inside that is bound to source.
func (n *Network) replaceSocket(fd int, source netip.Addr) error {
	family, from := unix.AF_INET6, unix.Sockaddr(&unix.SockaddrInet6{Addr: source.As16()})
	if source.Is4() {
		family, from = unix.AF_INET, &unix.SockaddrInet4{Addr: source.As4()}
	}
	var s int
	if err := n.Do(func() (err error) {
		s, err = unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
		return os.NewSyscallError("socket", err)
	}); err != nil {
		return err
	}
	defer unix.Close(s) //nolint:errcheck // fd is its copy
	for _, option := range []int{unix.IP_FREEBIND, unix.IP_BIND_ADDRESS_NO_PORT} {
		if err := unix.SetsockoptInt(s, unix.SOL_IP, option, 1); err != nil {
			return os.NewSyscallError("setsockopt", err)
		}
	}
	if err := unix.Bind(s, from); err != nil {
		return os.NewSyscallError("bind", err)
	}
	return os.NewSyscallError("dup3", unix.Dup3(s, fd, unix.O_CLOEXEC))
}
