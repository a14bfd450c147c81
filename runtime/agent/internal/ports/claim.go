package ports

import (
	"errors"
	"strconv"

	"golang.org/x/sys/unix"
)

// canListen tries to take the port on every address at once. Without SO_REUSEADDR that
// fails for as long as anybody has the port on any of them, if only for a connection.
// Four system calls do, where three listeners of the net package take forty.
func canListen(port int) bool {
	var all unix.Sockaddr = &unix.SockaddrInet6{Port: port}
	fd, err := unix.Socket(unix.AF_INET6, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil { // a machine without IPv6
		all = &unix.SockaddrInet4{Port: port}
		if fd, err = unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0); err != nil {
			return false
		}
	} else if err := unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_V6ONLY, 0); err != nil {
		_ = unix.Close(fd)
		return false
	}
	err = unix.Bind(fd, all)
	return unix.Close(fd) == nil && err == nil
}

// claimPort claims the port by a socket in the abstract namespace, which belongs to the
// network namespace as the port does and ends with the process that holds it. Where a
// security policy forbids that, every port can be claimed.
func claimPort(port int) (release func(), ok bool) {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return func() {}, true
	}
	release = func() { _ = unix.Close(fd) }
	err = unix.Bind(fd, &unix.SockaddrUnix{Name: "@tenement/port/" + strconv.Itoa(port)})
	if errors.Is(err, unix.EADDRINUSE) {
		release()
		return nil, false
	}
	return release, true
}

// listenedOn reports whether somebody listens on the port at 127.0.0.1. Unlike canListen it does not
// mind the connections that the last run has left.
func listenedOn(port int) bool {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return false
	}
	defer func() { _ = unix.Close(fd) }()
	return unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1) == nil &&
		errors.Is(unix.Bind(fd, &unix.SockaddrInet4{Port: port, Addr: [4]byte{127, 0, 0, 1}}), unix.EADDRINUSE)
}
