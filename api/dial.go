package api

import (
	"context"
	"net"
)

// Dial connects to an instance. It follows no link on the way to a unix socket: a program can write
// to the directory of its socket, and could lead the connection to a socket that is not its own.
func (e Endpoint) Dial(ctx context.Context, d *net.Dialer) (net.Conn, error) {
	if e.Network == string(NetworkPrivate) {
		return e.dialPrivate(ctx, d)
	}
	if e.Network != "unix" {
		return d.DialContext(ctx, e.Network, e.Address)
	}
	path, done, err := pin(e.Address)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: e.Network, Addr: &net.UnixAddr{Name: e.Address, Net: e.Network}, Err: err}
	}
	defer done()
	return d.DialContext(ctx, e.Network, path)
}
