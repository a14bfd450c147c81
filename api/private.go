package api

import (
	"context"
	"net"
	"strconv"
	"strings"
	"sync"
	"syscall"
)

// LacksNetwork is the key in Node.Lacks of a node that can't make private networks.
const LacksNetwork = "network"

// PrivateEndpoint returns the endpoint for a TCP address inside the private network of that id.
func PrivateEndpoint(id, address string) Endpoint {
	return Endpoint{Network: string(NetworkPrivate), Address: address + "@" + id}
}

// WithPort returns the endpoint for another TCP port of the same program. It leads to no listener that is
// bound to loopback. ok is false unless e is a TCP port in a private network: elsewhere the other port
// may be anybody's.
func (e Endpoint) WithPort(port int) (other Endpoint, ok bool) {
	address, id, _ := strings.Cut(e.Address, "@")
	if e.Network != string(NetworkPrivate) || port < 1 || port > 65535 {
		return Endpoint{}, false
	}
	suffix := ":" + strconv.Itoa(port)
	if strings.HasSuffix(address, suffix) {
		return e, true
	}
	return PrivateEndpoint(id, suffix), true
}

// PrivateDialer connects to an address inside one private network. The host may be empty.
type PrivateDialer func(ctx context.Context, d *net.Dialer, address string) (net.Conn, error)

// privateDialers holds a *PrivateDialer for the id of each network that this process has open. An endpoint
// is only text, because the state stores it.
var privateDialers sync.Map

// DialPrivate has [Endpoint.Dial] use dial for the private network of that id, until forget is called.
func DialPrivate(id string, dial PrivateDialer) (forget func()) {
	privateDialers.Store(id, &dial)
	return func() { privateDialers.CompareAndDelete(id, &dial) }
}

func (e Endpoint) dialPrivate(ctx context.Context, d *net.Dialer) (net.Conn, error) {
	address, id, _ := strings.Cut(e.Address, "@")
	dial, ok := privateDialers.Load(id)
	if !ok { // as if its program had ended, which it has
		return nil, &net.OpError{Op: "dial", Net: e.Network, Err: syscall.ECONNREFUSED}
	}
	return (*dial.(*PrivateDialer))(ctx, d, address)
}
