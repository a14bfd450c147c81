package front

import "net"

// Call is a connection that an instance has made. A Bound counts it by its caller.
type Call interface {
	net.Conn
	// Caller returns the instance's name, and the socket under the connection.
	Caller() (name string, socket *net.TCPConn)
}

// caller is the address by which a Call counts.
type caller string

const callerPrefix = "instance "

// Network implements net.Addr.
func (caller) Network() string { return "call" }

// String implements net.Addr.
func (c caller) String() string { return callerPrefix + string(c) }

// socketOf returns the socket of a new connection, and the address by which it counts. Both are nil for one
// that is neither TCP nor a Call.
func socketOf(nc net.Conn) (*socket, net.Addr) {
	switch c := nc.(type) {
	case *net.TCPConn:
		return &socket{TCPConn: c}, c.RemoteAddr()
	case Call:
		name, tcp := c.Caller()
		return &socket{TCPConn: tcp, call: c}, caller(name)
	}
	return nil, nil
}
