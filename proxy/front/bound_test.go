package front

import (
	"bufio"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
)

// ask makes a request over an open connection and returns the status.
func ask(t *testing.T, nc net.Conn) int {
	t.Helper()
	_ = nc.SetDeadline(time.Now().Add(20 * time.Second))
	_, _ = io.WriteString(nc, "GET / HTTP/1.1\r\nHost: x\r\n\r\n")
	res, err := http.ReadResponse(bufio.NewReader(nc), nil)
	if err != nil {
		return 0
	}
	return res.StatusCode
}

func dialFrom(t *testing.T, from, to string) net.Conn {
	t.Helper()
	d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
	nc, err := d.Dial("tcp", to)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = nc.Close() })
	return nc
}

// TestShortageOfDescriptors: a connection that can't be accepted is accepted when it can be.
func TestShortageOfDescriptors(t *testing.T) {
	bound := NewBound(BoundConfig{Logger: slog.New(slog.DiscardHandler)})
	s, _ := start(t, listen(t), Config{Bound: bound, Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})})
	addr := netip.MustParseAddrPort(s.address())
	client, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	f := os.NewFile(uintptr(client), "client")
	defer f.Close() //nolint:errcheck // a socket
	var before syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &before); err != nil {
		t.Fatal(err)
	}
	short := before
	short.Cur = 0 // so that no descriptor helps which an earlier test frees late
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &short); err != nil {
		t.Fatal(err)
	}
	release := sync.OnceFunc(func() {
		if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &before); err != nil {
			t.Error(err)
		}
	})
	defer release()
	if err := syscall.Connect(client, &syscall.SockaddrInet4{Port: int(addr.Port()), Addr: addr.Addr().As4()}); err != nil {
		t.Fatal(err)
	}
	for end := time.Now().Add(10 * time.Second); testutil.ToFloat64(bound.failures) == 0; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("accepting has not failed")
		}
	}
	release()
	nc, err := net.FileConn(f)
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close() //nolint:errcheck // likewise
	if got := ask(t, nc); got != http.StatusOK {
		t.Errorf("after the shortage: %d", got)
	}
}

// TestDescriptorsAreKept: visitors leave some to the rest of the process.
func TestDescriptorsAreKept(t *testing.T) {
	const standardStreams = 3 // every connection has a higher number, whatever earlier tests free
	bound := NewBound(BoundConfig{Descriptors: standardStreams, Logger: slog.New(slog.DiscardHandler)})
	s, _ := start(t, listen(t), Config{Bound: bound, Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})})
	if got := ask(t, dialFrom(t, "127.0.0.1", s.address())); got != 0 {
		t.Errorf("answered with %d", got)
	}
	if n := testutil.ToFloat64(bound.refused.WithLabelValues("descriptors")); n != 1 {
		t.Errorf("%v refused", n)
	}
}

// TestBound: an address has its share, a trusted proxy what there is, and connections on which
// nothing happens go first.
func TestBound(t *testing.T) {
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	bound := NewBound(BoundConfig{
		Connections: 8, TrustedProxies: []netip.Prefix{netip.MustParsePrefix("127.0.0.9/32")},
		Logger: slog.New(slog.NewTextHandler(log, nil)),
	})
	hold, held := make(chan struct{}), make(chan struct{})
	s, _ := start(t, listen(t), Config{Bound: bound, Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/hold" {
			held <- struct{}{}
			<-hold
		}
	})})
	defer close(hold)
	to := s.address()
	one := dialFrom(t, "127.0.0.1", to)
	for i, nc := range []net.Conn{one, dialFrom(t, "127.0.0.1", to), dialFrom(t, "127.0.0.1", to)} {
		if got := ask(t, nc); (got == http.StatusOK) != (i < 2) {
			t.Errorf("connection %d of an address: %d", i, got)
		}
	}
	_ = one.Close()
	for n := 0; n != http.StatusOK; { // as soon as the server has noticed
		n = ask(t, dialFrom(t, "127.0.0.1", to))
	}
	for i := range 6 { // the rest of all
		if got := ask(t, dialFrom(t, "127.0.0.9", to)); got != http.StatusOK {
			t.Errorf("connection %d of a trusted proxy: %d", i, got)
		}
	}
	for n := 0; n < 8; { // in the place of those, as soon as they are idle; then there is none left
		nc := dialFrom(t, "127.0.0.9", to)
		_, _ = io.WriteString(nc, "GET /hold HTTP/1.1\r\nHost: x\r\n\r\n")
		refused := make(chan struct{})
		go func() {
			defer close(refused)
			_, _ = nc.Read(make([]byte, 1))
		}()
		select {
		case <-held:
			n++
		case <-refused:
		}
	}
	if got := ask(t, dialFrom(t, "127.0.0.3", to)); got != 0 {
		t.Errorf("one too many: %d", got)
	}
	reg := prometheus.NewRegistry()
	reg.MustRegister(bound)
	if err := testutil.GatherAndCompare(reg, strings.NewReader(`
# HELP tenement_connections Connections that visitors have open, and their requests over HTTP/2.
# TYPE tenement_connections gauge
tenement_connections 8
`), "tenement_connections"); err != nil {
		t.Error(err)
	}
	said, err := os.ReadFile(log.Name())
	if n := strings.Count(string(said), "\n"); n != 2 || !strings.Contains(string(said), "trusted_proxies") || !strings.Contains(string(said), "max_connections") {
		t.Errorf("log: %s, %v", said, err)
	}
}

// calls takes each client for the instance that is named like its address.
type calls struct{ *net.TCPListener }

type testCall struct{ *net.TCPConn }

func (l calls) Accept() (net.Conn, error) {
	tcp, err := l.AcceptTCP()
	return testCall{tcp}, err
}

func (testCall) RemoteAddr() net.Addr { return &net.UnixAddr{Name: "a call"} }

func (c testCall) Caller() (string, *net.TCPConn) {
	return c.TCPConn.RemoteAddr().(*net.TCPAddr).IP.String(), c.TCPConn
}

func TestCallsCountByCaller(t *testing.T) {
	ln, bound := listen(t), NewBound(BoundConfig{Connections: 8, Logger: slog.New(slog.DiscardHandler)})
	start(t, calls{ln}, Config{Bound: bound, Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.RemoteAddr != "a call" {
			t.Errorf("the request comes from %q", r.RemoteAddr)
		}
	})})
	for _, from := range []string{"127.0.0.1", "127.0.0.2"} {
		for i := range 3 {
			if got := ask(t, dialFrom(t, from, ln.Addr().String())); (got == http.StatusOK) != (i < 2) {
				t.Errorf("connection %d of caller %s: %d", i, from, got)
			}
		}
	}
}

// TestBoundOverHTTP2: one connection does not get round the bound by many requests.
func TestBoundOverHTTP2(t *testing.T) {
	bound := NewBound(BoundConfig{Connections: 16, Logger: slog.New(slog.DiscardHandler)})
	hold, entered := make(chan struct{}), make(chan struct{}, 16)
	s, _ := start(t, listen(t), Config{Bound: bound, Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		entered <- struct{}{}
		<-hold
	})})
	client := &http.Client{Transport: http2Transport(t)}
	get := func() string {
		res, err := client.Get("http://" + s.address())
		if err != nil {
			return err.Error()
		}
		defer res.Body.Close() //nolint:errcheck // nothing in it
		return fmt.Sprint(res.StatusCode, res.Header["Retry-After"])
	}
	got := make(chan string, 3)
	for range 3 { // and their connection
		go func() { got <- get() }()
		<-entered
	}
	if answer := get(); answer != "503 [5]" {
		t.Errorf("one too many: %s", answer)
	}
	close(hold)
	for range 3 {
		if answer := <-got; answer != "200 []" {
			t.Errorf("got %s", answer)
		}
	}
}

func http2Transport(t *testing.T) *http.Transport {
	tr := &http.Transport{Protocols: new(http.Protocols)}
	tr.Protocols.SetUnencryptedHTTP2(true)
	t.Cleanup(tr.CloseIdleConnections)
	return tr
}

// TestStalledClients: who takes nothing of an answer is cut off, over HTTP/1.1 and in one stream
// of HTTP/2; who is sent nothing is not.
func TestStalledClients(t *testing.T) {
	const limit = 300 * time.Millisecond
	ended := make(chan string, 2)
	s, _ := start(t, listen(t), Config{StallTimeout: limit, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/silent" {
			_ = http.NewResponseController(w).Flush()
			time.Sleep(3 * limit)
			_, _ = io.WriteString(w, "late")
			return
		}
		for {
			if _, err := w.Write(make([]byte, 64<<10)); err != nil {
				ended <- r.Proto
				return
			}
		}
	})})
	nc := dialFrom(t, "127.0.0.1", s.address())
	_, _ = io.WriteString(nc, "GET / HTTP/1.1\r\nHost: x\r\n\r\n")
	if got := <-ended; got != "HTTP/1.1" {
		t.Errorf("ended %s", got)
	}
	for _, tr := range []*http.Transport{{}, http2Transport(t)} {
		client := &http.Client{Transport: tr}
		defer client.CloseIdleConnections()
		if tr.Protocols != nil {
			res, err := client.Get("http://" + s.address())
			if err != nil {
				t.Fatal(err)
			}
			defer res.Body.Close() //nolint:errcheck // never read
			if got := <-ended; got != "HTTP/2.0" {
				t.Errorf("ended %s", got)
			}
		}
		res, err := client.Get("http://" + s.address() + "/silent")
		if err != nil {
			t.Fatal(err)
		}
		if b, err := io.ReadAll(res.Body); string(b) != "late" || err != nil {
			t.Errorf("%s: %q, %v", res.Proto, b, err)
		}
		_ = res.Body.Close()
	}
}
