package front

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// prepare makes the kernel end a connection whose client takes nothing of what it is sent for the time
// stall: its window stays closed, or it acknowledges nothing. Unlike a deadline for each write this costs
// nothing, holds for tunnels too, and does not concern clients that are sent nothing. prepare returns the
// connection's descriptor; 0 if the connection is closed already, which its reader will find.
func prepare(nc *net.TCPConn, stall time.Duration) (number int) {
	raw, err := nc.SyscallConn()
	if err != nil {
		return 0
	}
	_ = raw.Control(func(fd uintptr) {
		number = int(fd) //nolint:gosec // a descriptor fits an int
		// Connections of multipath TCP don't have the option; a listener of ours makes none.
		_ = unix.SetsockoptInt(number, unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(stall.Milliseconds()))
	})
	return number
}

// broken reports whether a connection is over in both directions.
func broken(fd uintptr) bool {
	p := []unix.PollFd{{Fd: int32(fd)}} //nolint:gosec // a descriptor fits
	n, err := unix.Poll(p, 0)
	return err == nil && n > 0 && p[0].Revents&(unix.POLLERR|unix.POLLHUP) != 0
}
