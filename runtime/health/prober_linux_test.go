package health

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/nettest"
)

var methods = map[string]method{"diag": methodDiag, "proc": methodProc, "connect": methodConnect}

// with returns a Readiness that starts at the given method.
func with(t *testing.T, how method) *Readiness {
	t.Helper()
	r := NewReadiness(Config{})
	r.how = how
	t.Cleanup(func() { closeReadiness(t, r) })
	return r
}

func TestTCPAddresses(t *testing.T) {
	for name, how := range methods {
		for _, tc := range []struct {
			network, bind, want string
		}{
			{"tcp4", "127.0.0.1", "127.0.0.1"},
			{"tcp4", "0.0.0.0", "127.0.0.1"},
			{"tcp6", "::1", "::1"},
			{"tcp6", "::", "::1"}, // tcp6 is IPv6 only
			{"tcp", "::", ""},     // dual-stack: either loopback will do
			{"tcp4", "127.0.0.2", "127.0.0.2"},
		} {
			t.Run(name+"/"+tc.network+"/"+tc.bind, func(t *testing.T) {
				if how == methodConnect && tc.bind == "127.0.0.2" {
					t.Skip("connection attempts go to the loopback address alone")
				}
				port := nettest.ReservePort(t) // port 0 may yield one that another test has on 127.0.0.1
				l, err := net.Listen(tc.network, net.JoinHostPort(tc.bind, fmt.Sprint(port)))
				if err != nil {
					t.Skip(err)
				}
				defer func() { _ = l.Close() }()
				ep, err := with(t, how).Wait(t.Context(), port, "", nil)
				if err != nil {
					t.Fatal(err)
				}
				if want := net.JoinHostPort(tc.want, fmt.Sprint(port)); tc.want != "" && ep.Address != want {
					t.Errorf("got %v, want %v", ep.Address, want)
				}
				if how != methodConnect && pending(t, l.(syscall.Conn)) {
					t.Error("the program sees a connection that nobody meant")
				}
				if err := NewChecker(CheckerConfig{}).Check(t.Context(), api.Ref{}, ep, ""); err != nil {
					t.Errorf("the endpoint does not accept: %v", err)
				}
			})
		}
	}
}

// pending reports whether a connection waits to be accepted.
func pending(t *testing.T, l syscall.Conn) bool {
	t.Helper()
	raw, err := l.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	var waits bool
	if err := raw.Control(func(fd uintptr) { waits = readable(t, int(fd)) }); err != nil {
		t.Fatal(err)
	}
	return waits
}

func readable(t *testing.T, fd int) bool {
	t.Helper()
	for {
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
		if err == nil {
			return n > 0
		}
		if !errors.Is(err, unix.EINTR) {
			t.Fatal(err)
		}
	}
}

// A connection to a socket that is only bound could arrive just after the program's listen.
func TestBoundSocketIsNotTried(t *testing.T) {
	d, err := openDiag()
	if err != nil {
		t.Skip(err)
	}
	s := openSocks(d, slog.New(slog.DiscardHandler))
	t.Cleanup(func() { _, _ = s.close(), d.close() })
	w := &waiter{socket: filepath.Join(t.TempDir(), "s")}
	bind(t, w.socket)
	s.enter(w)
	for range connectAfter {
		if len(s.listening([]*waiter{w})) > 0 {
			t.Fatal("ready, and nobody listens")
		}
	}
	if w.sock.misses >= connectAfter {
		t.Error("a connection was tried")
	}
}

// A socket file alone is not enough; neither is a stale one that is replaced, nor a
// directory that is not there yet.
func TestSocketLife(t *testing.T) {
	for name, how := range map[string]method{"diag": methodDiag, "connect": methodProc} {
		t.Run(name, func(t *testing.T) {
			r := with(t, how)
			dir := filepath.Join(t.TempDir(), "later")
			path := filepath.Join(dir, "s")
			got := make(chan api.Endpoint, 1)
			go func() {
				ep, err := r.Wait(t.Context(), 0, path, nil)
				if err != nil {
					t.Error(err)
				}
				got <- ep
			}()
			notYet := func() {
				t.Helper()
				looksPass(t, r)
				select {
				case ep := <-got:
					t.Fatalf("ready too early: %v", ep)
				default:
				}
			}
			notYet()
			if err := os.Mkdir(dir, 0o700); err != nil {
				t.Fatal(err)
			}
			bind(t, path) // stale: bound by somebody who will never listen
			notYet()
			if err := os.Remove(path); err != nil {
				t.Fatal(err)
			}
			fd := bind(t, path)
			notYet()
			if err := unix.Listen(fd, 8); err != nil {
				t.Fatal(err)
			}
			if ep := <-got; ep != unixEndpoint(path) {
				t.Errorf("got %v", ep)
			}
			if how == methodDiag && readable(t, fd) {
				t.Error("the program sees a connection that nobody meant")
			}
		})
	}
}

// looksPass returns after r has looked a few more times.
func looksPass(t *testing.T, r *Readiness) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	for range 10 { // each newcomer's port is found by a look that starts after it came
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := r.Wait(ctx, l.Addr().(*net.TCPAddr).Port, "", nil); err != nil {
			t.Fatal(err)
		}
		_ = l.Close()
	}
}

func bind(t *testing.T, path string) int {
	t.Helper()
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Close(fd) })
	if err := unix.Bind(fd, &unix.SockaddrUnix{Name: path}); err != nil {
		t.Fatal(err)
	}
	return fd
}

// bindTCP reserves a port without listening on it.
func bindTCP(tb testing.TB) (fd, port int) {
	tb.Helper()
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { _ = unix.Close(fd) })
	port = nettest.ReservePort(tb)
	if err := errors.Join(unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1),
		unix.Bind(fd, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}, Port: port})); err != nil {
		tb.Fatal(err)
	}
	return fd, port
}

// Many wait at once; whatever the order in which their ports and sockets open, each
// gets its own, and the watcher ends with the last.
func TestManyWaiters(t *testing.T) {
	r := with(t, methodDiag)
	dir := t.TempDir()
	var wg sync.WaitGroup
	for i := range 200 {
		tcp, port := bindTCP(t)
		path := filepath.Join(dir, fmt.Sprint("s", i))
		local := bind(t, path)
		wg.Go(func() {
			fd, want := tcp, tcpEndpoint(loopback4, port)
			if i%2 == 1 {
				fd, want = local, unixEndpoint(path)
			}
			wg.Go(func() {
				if err := unix.Listen(fd, 8); err != nil {
					panic(err) // else the test would hang
				}
			})
			if ep, err := r.Wait(t.Context(), port, path, nil); err != nil || ep != want {
				t.Errorf("waiter %d got %v, %v, want %v", i, ep, err, want)
			}
		})
	}
	wg.Wait()
	r.loop.Wait()
	if r.watching || len(r.incoming) > 0 || len(r.prober.socks.byWD) > 0 {
		t.Error("the watcher has not ended")
	}
}

// A watched directory may be moved away and made anew, and a socket renamed into place.
func TestSocketDirectoryReplaced(t *testing.T) {
	r := with(t, methodDiag)
	root := t.TempDir()
	dir := filepath.Join(root, "run")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	got := make(chan error, 1)
	go func() {
		_, err := r.Wait(t.Context(), 0, filepath.Join(dir, "s"), nil)
		got <- err
	}()
	looksPass(t, r)
	if err := os.Rename(dir, filepath.Join(root, "old")); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("unix", filepath.Join(root, "tmp"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	if err := os.Rename(filepath.Join(root, "tmp"), filepath.Join(dir, "s")); err != nil {
		t.Fatal(err)
	}
	if err := <-got; err != nil {
		t.Error(err)
	}
}

// A filesystem whose inodes unix_diag shows differently is covered by connecting.
func TestSocketUnknownToDiag(t *testing.T) {
	s := openSocks(nil, NewReadiness(Config{}).log)
	defer func() { _ = s.close() }()
	path := filepath.Join(t.TempDir(), "s")
	w := &waiter{socket: path}
	s.enter(w)
	defer s.leave(w)
	fd := bind(t, path)
	s.read()
	if got := s.listening([]*waiter{w}); len(got) != 0 {
		t.Error("bound, but not listening, counts as ready")
	}
	if err := unix.Listen(fd, 0); err != nil {
		t.Fatal(err)
	}
	for range 3 { // the third finds the backlog full
		if got := s.listening([]*waiter{w}); len(got) != 1 {
			t.Error("not noticed")
		}
	}
}

func TestFallBack(t *testing.T) {
	p, err := openProber(methodDiag, NewReadiness(Config{}).log)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = p.close() }()
	if p.how != methodDiag {
		t.Skip("this kernel has no sock_diag")
	}
	// The socket breaks under way: the next look goes on without it.
	if err := p.diag.close(); err != nil {
		t.Fatal(err)
	}
	if p.diag.fd, err = unix.Open("/dev/null", unix.O_RDWR|unix.O_CLOEXEC, 0); err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	w := &waiter{port: l.Addr().(*net.TCPAddr).Port, ready: make(chan api.Endpoint, 1)}
	for range 2 {
		p.probe([]*waiter{w})
	}
	if p.how != methodProc || len(w.ready) != 1 {
		t.Errorf("method %d, %d found, want /proc to have found 1", p.how, len(w.ready))
	}
}
