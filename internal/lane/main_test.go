//go:build linux

package lane

import (
	"bufio"
	"context"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/internal/wire"
)

// port is a Server with net/http behind it. It is its own listener.
type port struct {
	*Server
	conns        chan net.Conn
	closed       chan struct{}
	once         sync.Once
	passed, left atomic.Int32
}

func newPort(t testing.TB, h http.HandlerFunc, change ...func(*Config)) *port {
	p := &port{conns: make(chan net.Conn), closed: make(chan struct{})}
	cfg := Config{
		HTTP:     &http.Server{Handler: h, ReadHeaderTimeout: time.Minute, IdleTimeout: time.Minute, ErrorLog: log.New(io.Discard, "", 0)},
		Patience: time.Hour, Left: func() { p.left.Add(1) },
		Pass: func(nc net.Conn, early []byte, _ bool) {
			p.passed.Add(1)
			p.give(&resumed{nc.(*wire.Conn).Conn.(halfCloser), early})
		},
	}
	for _, f := range change {
		f(&cfg)
	}
	p.Server = New(cfg)
	var serving sync.WaitGroup
	serving.Go(func() { _ = cfg.HTTP.Serve(p) })
	t.Cleanup(func() {
		p.Server.Close()
		_ = cfg.HTTP.Close()
		serving.Wait()
	})
	return p
}

func (p *port) give(nc net.Conn) {
	select {
	case p.conns <- nc:
	case <-p.closed:
		_ = nc.Close()
	}
}

func (p *port) Accept() (net.Conn, error) {
	select {
	case nc := <-p.conns:
		return nc, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func (p *port) Close() error { p.once.Do(func() { close(p.closed) }); return nil }
func (*port) Addr() net.Addr { return &net.TCPAddr{} }

type halfCloser interface {
	net.Conn
	CloseWrite() error
}

type resumed struct {
	halfCloser
	early []byte
}

func (c *resumed) Read(p []byte) (int, error) {
	if len(c.early) == 0 {
		return c.halfCloser.Read(p)
	}
	n := copy(p, c.early)
	c.early = c.early[n:]
	return n, nil
}

// unixPair needs no port, of which a fuzzer would run out.
func unixPair(t testing.TB) (a, b *net.UnixConn) {
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	var ends [2]*net.UnixConn
	for i, fd := range fds {
		f := os.NewFile(uintptr(fd), "pair")
		nc, err := net.FileConn(f)
		if _ = f.Close(); err != nil {
			t.Fatal(err)
		}
		ends[i] = nc.(*net.UnixConn)
	}
	return ends[0], ends[1]
}

func tcpPair(t testing.TB) (client, server *net.TCPConn) {
	ln, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	if client, err = net.DialTCP("tcp", nil, ln.Addr().(*net.TCPAddr)); err == nil {
		server, err = ln.AcceptTCP()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = client.Close(), server.Close() })
	return client, server
}

// client is a connection in a lane, as its client has it.
type client struct {
	*net.TCPConn
	t  testing.TB
	in *bufio.Reader
}

func (p *port) dial(t testing.TB) *client {
	near, far := tcpPair(t)
	if !p.Take(context.Background(), wire.New(far)) {
		t.Fatal("no lane takes the connection")
	}
	_ = near.SetDeadline(time.Now().Add(time.Minute))
	return &client{near, t, bufio.NewReader(near)}
}

func get(path string) string { return "GET " + path + " HTTP/1.1\r\nHost: a\r\n\r\n" }

func (c *client) say(text string) {
	c.t.Helper()
	if _, err := io.WriteString(c, text); err != nil {
		c.t.Fatal(err)
	}
}

// want reads an answer, and checks its status and body.
func (c *client) want(status int, body string) *http.Response {
	c.t.Helper()
	res, err := http.ReadResponse(c.in, nil)
	if err != nil {
		c.t.Fatal(err)
	}
	got, err := io.ReadAll(res.Body)
	if err != nil || res.StatusCode != status || string(got) != body {
		c.t.Fatalf("got %d %.80q, %v; want %d %.80q", res.StatusCode, got, err, status, body)
	}
	return res
}

func (c *client) wantEnd() {
	c.t.Helper()
	if b, err := c.in.ReadByte(); err == nil || os.IsTimeout(err) {
		c.t.Fatalf("got %q, %v; want the connection's end", b, err)
	}
}

func eventually(t testing.TB, what string, holds func() bool) {
	t.Helper()
	tick, late := time.NewTicker(time.Millisecond), time.After(time.Minute)
	defer tick.Stop()
	for !holds() {
		select {
		case <-tick.C:
		case <-late:
			t.Fatalf("never: %s", what)
		}
	}
}

// count returns how many connections are in a state.
func (p *port) count(s state) (n int) {
	for _, c := range p.all() {
		c.mu.Lock()
		if c.state == s {
			n++
		}
		c.mu.Unlock()
	}
	return n
}
