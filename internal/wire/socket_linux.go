package wire

import (
	"syscall"

	"golang.org/x/sys/unix"
)

const supported = true

func sendAhead(fd uintptr, p []byte) int {
	n, _ := syscall.SendmsgN(int(fd), p, nil, nil, syscall.MSG_MORE|syscall.MSG_DONTWAIT|syscall.MSG_NOSIGNAL)
	return max(0, n)
}

func unread(fd uintptr) int {
	n, _ := unix.IoctlGetUint32(int(fd), unix.SIOCINQ)
	return int(n)
}

// Listening returns a test for a TCP socket whose other side sends no more. The test reports whether that
// side has taken bytes since this call, or has some waiting for it. One that had gone would have reset the
// connection then.
func Listening(socket syscall.Conn) func() bool {
	before, _ := delivery(socket)
	return func() bool {
		acked, pending := delivery(socket)
		return pending || acked > before
	}
}

func delivery(socket syscall.Conn) (acked uint64, pending bool) {
	if raw, err := socket.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { // fails only on a closed socket, to which nobody listens
			if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
				acked, pending = info.Bytes_acked, info.Unacked > 0 || info.Notsent_bytes > 0
			}
		})
	}
	return acked, pending
}
