package front

import (
	"errors"
	"io"
	"net"
	"sync"

	"golang.org/x/sys/unix"
)

// peeks holds buffers, which a connection has only during a look.
var peeks = sync.Pool{New: func() any { return new([maxHello]byte) }}

// look measures what has arrived on a connection, and does not wait. The bytes stay in the kernel, so a
// slow sender costs no buffer.
func look(nc *net.TCPConn, m measure) (size int, known bool, err error) {
	raw, err := nc.SyscallConn()
	if err != nil {
		return 0, false, err
	}
	var failed error
	err = raw.Control(func(fd uintptr) {
		if size, known, failed = peek(fd, m); known || failed != nil || !ended(fd) {
			return
		}
		if size, known, failed = peek(fd, m); !known && failed == nil { // the rest may have come with the end
			failed = io.ErrUnexpectedEOF
		}
	})
	return size, known, errors.Join(err, failed)
}

func peek(fd uintptr, m measure) (size int, known bool, err error) {
	buf := peeks.Get().(*[maxHello]byte)
	defer peeks.Put(buf)
	n, _, err := unix.Recvfrom(int(fd), buf[:], unix.MSG_PEEK|unix.MSG_DONTWAIT)
	switch {
	case errors.Is(err, unix.EAGAIN):
		return 0, false, nil
	case err != nil:
		return 0, false, err
	}
	size, known = m(buf[:n])
	return size, known, nil
}

// ended reports whether a client sends no more.
func ended(fd uintptr) bool {
	p := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}
	n, err := unix.Poll(p, 0)
	return err == nil && n > 0
}
