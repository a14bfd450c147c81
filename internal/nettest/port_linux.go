package nettest

import (
	"errors"
	"syscall"
	"testing"
)

// ReservePort returns a port that stays free until the test ends, also while its server restarts.
//
// A socket holds the port without listening. The kernel then gives the port neither to a listener
// on port 0 nor to an outgoing connection. A server that names the port gets it by SO_REUSEADDR,
// which Go and most other runtimes set.
func ReservePort(t testing.TB) int {
	t.Helper()
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatalf("reserve port: %v", err)
	}
	t.Cleanup(func() { _ = syscall.Close(fd) })
	// Bind comes first, so that it chooses a port that no other socket has.
	err = errors.Join(syscall.Bind(fd, &syscall.SockaddrInet4{}), syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1))
	addr, nameErr := syscall.Getsockname(fd)
	if err := errors.Join(err, nameErr); err != nil {
		t.Fatalf("reserve port: %v", err)
	}
	return addr.(*syscall.SockaddrInet4).Port
}
