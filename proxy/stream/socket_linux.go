package stream

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// mostPipes bounds the flows that splice at a time, since each takes two more descriptors.
	mostPipes = 32
	pipeSize  = 256 << 10
)

// receive is [stream.read] for a bare socket.
func receive(raw syscall.RawConn, from, room int) (buf []byte, n int, err error) {
	var failed error
	err = raw.Read(func(fd uintptr) bool {
		b := buffers.Get().(*[bufferSize]byte)
		if n, failed = unix.Read(int(fd), b[from:from+room]); errors.Is(failed, unix.EAGAIN) { // it never blocks, so no signal interrupts it
			buffers.Put(b)
			return false
		}
		buf = b[:]
		return true
	})
	if err = cmp.Or(err, failed); err != nil {
		return buf, 0, err
	}
	if n == 0 {
		return buf, 0, io.EOF
	}
	return buf, n, nil
}

// splice has the kernel move what has arrived, if there is a pipe to be had. It returns when it would
// have to wait for more, so that an idle stream has no pipe.
func (st *stream) splice(dir int) error {
	select {
	case st.set.pipes <- struct{}{}:
		defer func() { <-st.set.pipes }()
	default:
		return nil
	}
	var pipe [2]int
	if unix.Pipe2(pipe[:], unix.O_CLOEXEC|unix.O_NONBLOCK) != nil {
		return nil // copying needs no descriptor
	}
	defer closeAll(pipe[:])
	_, _ = unix.FcntlInt(uintptr(pipe[0]), unix.F_SETPIPE_SZ, pipeSize) // a smaller one works too
	for {
		var n int
		var failed error
		err := st.ends[dir].raw.Read(func(fd uintptr) bool {
			n, failed = splice(int(fd), pipe[1], pipeSize)
			return true
		})
		if err = cmp.Or(err, failed); errors.Is(err, unix.EAGAIN) || err == nil && n == 0 {
			return nil // the next read meets the end again
		} else if err != nil {
			return err
		}
		st.note(dir, n)
		if err := st.emptyPipe(dir, pipe[0], n); err != nil {
			return err
		}
	}
}

// emptyPipe is [stream.write] for the n bytes in a pipe.
func (st *stream) emptyPipe(dir, pipe, n int) error {
	var failed error
	err := st.ends[1-dir].raw.Write(func(fd uintptr) bool {
		for failed = nil; n > 0 && failed == nil; {
			var sent int
			sent, failed = splice(pipe, int(fd), n)
			n -= sent
		}
		return !errors.Is(failed, unix.EAGAIN)
	})
	if err = cmp.Or(err, failed); err == nil {
		return nil
	}
	rest := make([]byte, n)
	if got, _ := unix.Read(pipe, rest); got != n { // a pipe gives all that it has
		return io.ErrShortWrite
	}
	st.flows[dir].pending = rest
	return errors.Join(errWrite, err)
}

func splice(from, to, most int) (int, error) {
	n, err := unix.Splice(from, nil, to, nil, most, unix.SPLICE_F_NONBLOCK|unix.SPLICE_F_MOVE)
	return max(int(n), 0), err //nolint:unconvert // its type depends on the processor
}

func closeAll(fds []int) {
	for _, fd := range fds {
		_ = unix.Close(fd) // sockets and pipes report nothing here
	}
}

// hungUp reports whether a connection is over in both directions.
func hungUp(fd uintptr) bool {
	p := []unix.PollFd{{Fd: int32(fd)}}
	for {
		if _, err := unix.Poll(p, 0); !errors.Is(err, unix.EINTR) {
			return p[0].Revents&(unix.POLLERR|unix.POLLHUP) != 0
		}
	}
}

// allowStall lets the other side take nothing for as long as it answers probes. A client of a database
// may pause in the middle of a result.
func allowStall(raw syscall.RawConn) {
	if raw != nil {
		_ = raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, 0) })
	}
}

// descriptor returns the number of a socket's descriptor; 0 if it has none.
func descriptor(socket net.Conn) (number int) {
	_ = control(socket, func(fd int) error { number = fd; return nil })
	return number
}

// control calls f with the descriptor of a socket.
func control(socket any, f func(fd int) error) error {
	sc, ok := socket.(syscall.Conn)
	if !ok {
		return fmt.Errorf("%T has no descriptor", socket)
	}
	raw, err := sc.SyscallConn()
	if err != nil {
		return err
	}
	var failed error
	err = raw.Control(func(fd uintptr) { failed = f(int(fd)) })
	return cmp.Or(err, failed)
}

// duplicate returns another descriptor of a socket, which no program inherits.
func duplicate(socket any) (dup int, err error) {
	err = control(socket, func(fd int) (err error) {
		dup, err = unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
		return err
	})
	return dup, err
}

// connOf makes a connection of a descriptor, which it closes.
func connOf(fd int) (net.Conn, error) {
	f := os.NewFile(uintptr(fd), "stream")
	defer f.Close() //nolint:errcheck // the connection has a copy
	return net.FileConn(f)
}

// Unwrap returns the socket under a connection's TLS, and closes the rest without a word to the other
// side. No byte may be on its way within TLS.
func Unwrap(conn net.Conn) (net.Conn, error) {
	over, ok := conn.(interface{ NetConn() net.Conn })
	if !ok {
		return conn, nil
	}
	under := over.NetConn()
	defer under.Close() //nolint:errcheck // the copy lives on
	fd, err := duplicate(under)
	if err != nil {
		return nil, fmt.Errorf("leave TLS: %w", err)
	}
	return connOf(fd)
}

// Reset closes a connection so that the other side sees a failure, not an orderly end.
func Reset(conn net.Conn) {
	socket := socketOf(conn)
	if tcp, ok := socket.(*net.TCPConn); ok {
		_ = tcp.SetLinger(0)
	}
	_ = socket.Close() // nothing is written
}

// LatePort is a Control function of a dialer with a local address. The kernel then chooses the port
// when it knows the destination, so that each destination has all ports.
func LatePort(_, _ string, raw syscall.RawConn) error {
	return raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_BIND_ADDRESS_NO_PORT, 1) })
}

// Peek returns the first few bytes of a client and leaves them unread. It returns none if the client is
// silent for [FirstWait].
func Peek(conn net.Conn) []byte {
	sc, ok := conn.(syscall.Conn)
	if !ok {
		return nil
	}
	raw, err := sc.SyscallConn()
	if err != nil {
		return nil
	}
	buf, n := make([]byte, 16), 0
	_ = conn.SetReadDeadline(time.Now().Add(FirstWait))
	_ = raw.Read(func(fd uintptr) bool { // a broken connection shows to the stream too
		n, _, err = unix.Recvfrom(int(fd), buf, unix.MSG_PEEK)
		return !errors.Is(err, unix.EAGAIN)
	})
	return buf[:max(n, 0)]
}
