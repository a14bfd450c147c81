package front

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// news reports that bytes or an end have arrived on connections, with one goroutine for all. It is an
// epoll descriptor, for which Go's own poller waits.
type news struct {
	file *os.File
	raw  syscall.RawConn
}

func newNews() (*news, error) {
	fd, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("create epoll: %w", err)
	}
	if err := unix.SetNonblock(fd, true); err != nil {
		return nil, errors.Join(fmt.Errorf("create epoll: %w", err), unix.Close(fd))
	}
	n := &news{file: os.NewFile(uintptr(fd), "epoll")}
	if n.raw, err = n.file.SyscallConn(); err != nil {
		return nil, errors.Join(fmt.Errorf("create epoll: %w", err), n.file.Close())
	}
	return n, nil
}

// report calls tell with the id of each connection that has news, until close.
func (n *news) report(tell func(id uint32)) {
	events, count := make([]unix.EpollEvent, 128), 0
	fetch := func(fd uintptr) bool {
		err := error(unix.EINTR)
		for errors.Is(err, unix.EINTR) {
			count, err = unix.EpollWait(int(fd), events, 0)
		}
		return count > 0
	}
	for n.raw.Read(fetch) == nil {
		for _, e := range events[:count] {
			tell(uint32(e.Fd))
		}
	}
}

func (n *news) close() { _ = n.file.Close() } // nothing is written

// watch reports each arrival once, because the bytes stay unread. Bytes that are there already count.
func (n *news) watch(nc *net.TCPConn, id uint32) error {
	return n.control(nc, unix.EPOLL_CTL_ADD, &unix.EpollEvent{Events: unix.EPOLLIN | unix.EPOLLRDHUP | unix.EPOLLET, Fd: int32(id)})
}

// forget fails only if nc or the news is closed, which has the same effect.
func (n *news) forget(nc *net.TCPConn) { _ = n.control(nc, unix.EPOLL_CTL_DEL, nil) }

func (n *news) control(nc *net.TCPConn, op int, e *unix.EpollEvent) error {
	raw, err := nc.SyscallConn()
	if err != nil {
		return err
	}
	var inner, failed error
	err = n.raw.Control(func(epoll uintptr) {
		inner = raw.Control(func(fd uintptr) { failed = unix.EpollCtl(int(epoll), op, int(fd), e) })
	})
	return errors.Join(err, inner, failed)
}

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
