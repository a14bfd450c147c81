package front

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"
)

// startLobby serves TLS with room for some handshakes and no time-out, and returns the address.
func startLobby(t *testing.T, conf *tls.Config, connections, room int, answerTime time.Duration) (*Server, string) {
	t.Helper()
	bound := NewBound(BoundConfig{Connections: connections, Logger: slog.New(slog.DiscardHandler)})
	bound.lobby.room, bound.lobby.answerTime = room, answerTime
	s, _ := start(t, listen(t), Config{
		TLS: conf, Bound: bound, ReadHeaderTimeout: time.Hour, Grace: time.Millisecond,
		Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "served") }),
	})
	return s, s.address()
}

// stallAt sends a ClientHello and returns when the server has begun to answer.
func stallAt(t *testing.T, from, to string, hello []byte) net.Conn {
	t.Helper()
	nc := dialFrom(t, from, to)
	_ = nc.SetDeadline(time.Now().Add(20 * time.Second))
	_, _ = nc.Write(hello)
	if _, err := nc.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	return nc
}

// slowVisitor returns when a visitor has the server's part of the handshake. finish lets it go on.
func slowVisitor(t *testing.T, from, to string) (finish func() string) {
	t.Helper()
	nc, writes := dialFrom(t, from, to), 0
	paused, resume, got := make(chan struct{}), make(chan struct{}), make(chan string, 1)
	go func() {
		got <- answer(overTLS(rewritten{nc, func(p []byte) {
			if writes++; writes == 2 {
				close(paused)
				<-resume
			}
			_, _ = nc.Write(p)
		}}), request)
	}()
	select {
	case <-paused:
	case g := <-got:
		t.Fatalf("the slow visitor got %s", g)
	}
	return func() string {
		close(resume)
		return <-got
	}
}

func wantServed(t *testing.T, from, to string) {
	t.Helper()
	if got := answer(overTLS(dialFrom(t, from, to)), request); got != "served" {
		t.Errorf("a visitor from %s got %s", from, got)
	}
}

func wantClosed(t *testing.T, nc net.Conn) {
	t.Helper()
	_ = nc.SetDeadline(time.Now().Add(20 * time.Second))
	if _, err := io.Copy(io.Discard, nc); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("%s is still open", nc.LocalAddr())
	}
}

func inUse() int64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc + m.StackInuse)
}

// TestHalfOpenMemory: no kind of half-open connection costs its share of 200 MB for 10,000, and
// visitors are served meanwhile. The figure includes the clients' sockets.
func TestHalfOpenMemory(t *testing.T) {
	const count, room, most = 500, 2 * crowdSize, 8 << 10
	hello := clientHello(t)
	for name, sends := range map[string][]byte{
		"silent": nil, "part of a hello": append([]byte{22, 3, 1, 0x3f, 0}, make([]byte, 15000)...), "hello": hello,
	} {
		t.Run(name, func(t *testing.T) {
			s, to := startLobby(t, serverTLS(t), 0, room, time.Hour)
			finish := slowVisitor(t, "127.0.0.2", to)
			before := inUse()
			for range count {
				_, _ = dialFrom(t, "127.0.0.1", to).Write(sends)
			}
			wantServed(t, "127.0.0.3", to)
			each := (inUse() - before) / count
			if t.Logf("%d bytes each", each); each > most {
				t.Errorf("want at most %d", most)
			}
			if open := s.bound.open.Load(); open < count {
				t.Errorf("only %d are open", open)
			}
			if got := finish(); got != "served" {
				t.Errorf("the slow visitor got %s", got)
			}
			if err := s.Drain(t.Context()); err != nil {
				t.Error(err)
			}
		})
	}
}

// TestCrowdTakesTurns: a visitor who shares a crowd's address gets the room of the crowd's oldest handshake.
func TestCrowdTakesTurns(t *testing.T) {
	_, to := startLobby(t, serverTLS(t), 0, 1, 10*time.Millisecond)
	for range crowdSize {
		dialFrom(t, "127.0.0.2", to)
	}
	stalled := stallAt(t, "127.0.0.2", to, clientHello(t))
	wantServed(t, "127.0.0.2", to)
	wantClosed(t, stalled)
}

// TestManyNetworks: the newest visitor goes first, and a network that has wasted room makes way the next time.
func TestManyNetworks(t *testing.T) {
	s, to := startLobby(t, serverTLS(t), 0, 1, time.Hour)
	hello, l := clientHello(t), s.bound.lobby
	awaitWaiting := func(want int) {
		for got := -1; got != want; runtime.Gosched() {
			l.mu.Lock()
			got = l.waiting[ordinary].Len()
			l.mu.Unlock()
		}
	}
	first, second := stallAt(t, "127.0.0.2", to, hello), dialFrom(t, "127.0.0.3", to)
	_, _ = second.Write(hello)
	awaitWaiting(1)
	var visitor sync.WaitGroup
	visitor.Go(func() { wantServed(t, "127.0.0.4", to) })
	awaitWaiting(2)
	_ = first.Close()
	visitor.Wait()
	_ = second.Close()
	stallAt(t, "127.0.0.2", to, hello)
	wantServed(t, "127.0.0.4", to)
}

// TestSlowCertificates: a certificate may take longer than a client may, and a crowd that asks for slow
// certificates keeps nobody out.
func TestSlowCertificates(t *testing.T) {
	const acme = "acme-tls/1"
	asked, release := make(chan struct{}), make(chan struct{})
	conf := serverTLS(t)
	conf.NextProtos = []string{acme}
	conf.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if slices.Contains(hello.SupportedProtos, acme) {
			asked <- struct{}{}
			<-release
		}
		return nil, nil
	}
	_, to := startLobby(t, conf, 0, crowdSize+2, 0)
	authority, validated := overTLS(dialFrom(t, "127.0.0.2", to), acme), make(chan error)
	go func() { validated <- authority.Handshake() }()
	<-asked
	hello := clientHello(t, acme)
	var last net.Conn
	for range crowdSize + 1 {
		last = dialFrom(t, "127.0.0.1", to)
		_, _ = last.Write(hello)
		<-asked
	}
	wantServed(t, "127.0.0.3", to)
	wantClosed(t, last)
	close(release)
	if err := <-validated; err != nil || authority.ConnectionState().NegotiatedProtocol != acme {
		t.Errorf("validation: %v, %q", err, authority.ConnectionState().NegotiatedProtocol)
	}
}

// TestHalfOpenMakeWayInFullBound: connections that have not reached HTTP don't keep a visitor out.
func TestHalfOpenMakeWayInFullBound(t *testing.T) {
	const connections = 8
	_, to := startLobby(t, serverTLS(t), connections, handshakeRoom, time.Hour)
	var silent []net.Conn
	for i := range connections {
		silent = append(silent, dialFrom(t, fmt.Sprint("127.0.1.", 1+i), to))
	}
	wantServed(t, "127.0.0.2", to)
	wantClosed(t, silent[0])
	if got := answer(overTLS(silent[1]), request); got != "served" {
		t.Errorf("the second oldest got %s", got)
	}
}
