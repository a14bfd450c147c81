package epoll

import (
	"errors"
	"fmt"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// Set is an epoll descriptor, for which Go's own poller waits.
type Set struct {
	file *os.File
	raw  syscall.RawConn
}

// New returns an empty Set.
func New() (*Set, error) {
	fd, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("create epoll: %w", err)
	}
	if err := unix.SetNonblock(fd, true); err != nil {
		return nil, errors.Join(fmt.Errorf("create epoll: %w", err), unix.Close(fd))
	}
	s := &Set{file: os.NewFile(uintptr(fd), "epoll")}
	if s.raw, err = s.file.SyscallConn(); err != nil {
		return nil, errors.Join(fmt.Errorf("create epoll: %w", err), s.file.Close())
	}
	return s, nil
}

// Report calls tell for each connection that has news, until Close.
func (s *Set) Report(tell func(id uint32, news News)) {
	events, count := make([]unix.EpollEvent, 128), 0
	fetch := func(fd uintptr) bool {
		err := error(unix.EINTR)
		for errors.Is(err, unix.EINTR) {
			count, err = unix.EpollWait(int(fd), events, 0)
		}
		return count > 0
	}
	for s.raw.Read(fetch) == nil {
		for _, e := range events[:count] {
			tell(uint32(e.Fd), newsOf(e.Events))
		}
	}
}

func newsOf(events uint32) (news News) {
	if events&unix.EPOLLIN != 0 {
		news |= Arrived
	}
	if events&unix.EPOLLRDHUP != 0 {
		news |= Ended
	}
	if events&(unix.EPOLLERR|unix.EPOLLHUP) != 0 {
		news |= Broken
	}
	return news
}

// Close ends Report.
func (s *Set) Close() { _ = s.file.Close() } // nothing is written

// Watch adds a connection. Each piece of news is reported once, also one from before the call.
func (s *Set) Watch(c syscall.Conn, id uint32, news News) error {
	return s.control(c, unix.EPOLL_CTL_ADD, id, news)
}

// Change is Watch for a connection that is in the Set.
func (s *Set) Change(c syscall.Conn, id uint32, news News) error {
	return s.control(c, unix.EPOLL_CTL_MOD, id, news)
}

// Forget removes a connection. Closing it or the Set has the same effect.
func (s *Set) Forget(c syscall.Conn) { _ = s.control(c, unix.EPOLL_CTL_DEL, 0, 0) }

func (s *Set) control(c syscall.Conn, op int, id uint32, news News) error {
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	e := unix.EpollEvent{Events: unix.EPOLLRDHUP | unix.EPOLLET, Fd: int32(id)}
	if news&Arrived != 0 {
		e.Events |= unix.EPOLLIN
	}
	var inner, failed error
	err = s.raw.Control(func(epoll uintptr) {
		inner = raw.Control(func(fd uintptr) { failed = unix.EpollCtl(int(epoll), op, int(fd), &e) })
	})
	return errors.Join(err, inner, failed)
}
