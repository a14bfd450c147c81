package proxy

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/nettest"
	"github.com/tenement-fleet/tenement/proxy/stream"
)

// accepting calls serve for each connection to a new port, until the test ends.
func accepting(t testing.TB, serve func(net.Conn)) string {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		for conn, err := ln.Accept(); err == nil; conn, err = ln.Accept() {
			wg.Go(func() { serve(conn) })
		}
	})
	t.Cleanup(func() { ln.Close(); wg.Wait() })
	return ln.Addr().String()
}

// greeter is a program that says its name and the client's address, and then echoes.
func greeter(t testing.TB, name string) api.Endpoint {
	return tcp(accepting(t, func(conn net.Conn) {
		defer conn.Close()
		fmt.Fprintln(conn, name, conn.RemoteAddr().(*net.TCPAddr).IP)
		_, _ = io.Copy(conn, conn)
	}))
}

// carry returns a connection that the rig has carried, and the program's greeting.
func (g *rig) carry(to Destination, first ...byte) (net.Conn, string, error) {
	g.proxy.ServeStreams()
	done := make(chan error, 1)
	sent := make(chan struct{})
	conn, err := net.Dial("tcp", accepting(g.t, func(conn net.Conn) {
		<-sent
		done <- g.proxy.Carry(context.Background(), conn, "shop:alice", to)
	}))
	if err != nil {
		g.t.Fatal(err)
	}
	g.t.Cleanup(func() { conn.Close() })
	_, err = conn.Write(first)
	close(sent)
	if err := errors.Join(err, <-done); err != nil {
		return nil, "", err
	}
	line, err := bufio.NewReader(conn).ReadString('\n')
	return conn, strings.TrimSpace(line), err
}

func TestCarryWakesAndKeepsAwake(t *testing.T) {
	rigs, _ := fleet(t, "a1", "b1")
	owner, ref, ep := rigs["b1"], everywhere(rigs, "app:one", "b1"), greeter(t, "one")
	owner.proxy.ServeStreams()
	owner.waker.set(func(_ context.Context, ref api.Ref) error { owner.router.Open(ref, ep); return nil })
	for name, g := range rigs {
		conn, line, err := g.carry(Destination{Service: "app", ID: "one"})
		if want := "one " + StreamSource.String(); err != nil || line != want {
			t.Fatalf("through %s: %q, %v; want %q", name, line, err, want)
		}
		if _, closed := owner.router.TryClose(ref, 0); closed {
			t.Fatalf("through %s: the instance falls asleep with a connection", name)
		}
		conn.Close()
		eventually(t, "the instance falls asleep", func() bool { _, closed := owner.router.TryClose(ref, 0); return closed })
	}
	if n := owner.waker.count(ref); n != 2 {
		t.Errorf("%d wakes", n)
	}
}

func TestCarryWaitsForPostgres(t *testing.T) {
	waitsFor(t, stream.SSLRequestBytes, "E\x00\x00\x00\x13SFATAL\x00C57P03\x00\x00\n")
}

func TestCarryWaitsForRedis(t *testing.T) {
	waitsFor(t, "*2\r\n$3\r\nGET\r\n$1\r\na\r\n", "-LOADING Redis is loading the dataset in memory\r\n")
}

// waitsFor checks that a client gets no connection that was made while the database was starting.
func waitsFor(t *testing.T, first, starting string) {
	rigs, _ := fleet(t, "a1", "b1")
	ref := everywhere(rigs, "app:one", "b1")
	for name, g := range rigs {
		var accepted atomic.Int64
		rigs["b1"].router.Open(ref, tcp(accepting(t, func(conn net.Conn) {
			defer conn.Close()
			answer := "ready\n"
			if accepted.Add(1) <= 3 {
				answer = starting
			}
			_, _ = conn.Read(make([]byte, 100))
			fmt.Fprint(conn, answer)
		})))
		for _, want := range []int64{5, 6} { // four questions, and none for the second client
			_, line, err := g.carry(Destination{Service: "app"}, []byte(first)...)
			if err != nil || line != "ready" || accepted.Load() != want {
				t.Errorf("through %s: %q, %v, after %d connections", name, line, err, accepted.Load())
			}
		}
	}
}

func TestCarryGoesElsewhere(t *testing.T) {
	rigs, wires := fleet(t, "a1", "b1", "c1")
	g := rigs["a1"]
	wires.set("c1", "")
	everywhere(rigs, "app:lost", "c1")
	g.router.Open(everywhere(rigs, "app:crashed", "a1"), tcp(nettest.Refusing(t)))
	rigs["b1"].router.Open(everywhere(rigs, "app:well", "b1"), greeter(t, "well"))
	for range 6 {
		if _, line, err := g.carry(Destination{Service: "app"}); err != nil || !strings.HasPrefix(line, "well") {
			t.Fatalf("%q, %v", line, err)
		}
	}
}

func TestCarryRefuses(t *testing.T) {
	rigs, wires := fleet(t, "a1", "b1", "old1")
	g := rigs["a1"]
	rigs["b1"].router.Open(everywhere(rigs, "app:one", "b1"), greeter(t, "one"))
	everywhere(rigs, "app:old", "old1")
	wires.set("old1", g.listen(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, err := api.ParseRef(r.Header.Get(HeaderInstance)); err == nil {
			t.Error("an older server would pass the request to the program")
		}
		w.WriteHeader(http.StatusBadRequest)
	})))
	for want, to := range map[string]Destination{
		"no instance app:two":    {Service: "app", ID: "two"},
		"no instance other:*":    {Service: "other"},
		"port 22 is not that of": {Service: "app", ID: "one", Port: 22},
		"run 'ten upgrade'":      {Service: "app", ID: "old"},
	} {
		if _, _, err := g.carry(to); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want %q", to, err, want)
		}
	}
}

// BenchmarkCarry compares connections through one server and two with direct ones. The servers' own
// connection has no TLS handshake here.
func BenchmarkCarry(b *testing.B) {
	rigs, _ := fleet(b, "a1", "b1")
	ep := greeter(b, "one")
	rigs["b1"].router.Open(everywhere(rigs, "app:one", "b1"), ep)
	via := func(g *rig) string {
		return accepting(b, func(conn net.Conn) { _ = g.proxy.Carry(context.Background(), conn, "", Destination{Service: "app"}) })
	}
	for _, way := range [][2]string{{"direct", ep.Address}, {"here", via(rigs["b1"])}, {"across", via(rigs["a1"])}} {
		dial := func() net.Conn {
			conn, err := net.DialTimeout("tcp", way[1], time.Minute)
			if err == nil {
				_, err = conn.Read(make([]byte, 64))
			}
			if err != nil {
				b.Fatal(err)
			}
			return conn
		}
		b.Run("connect/"+way[0], func(b *testing.B) {
			for b.Loop() {
				dial().Close()
			}
		})
		b.Run("turn/"+way[0], func(b *testing.B) { benchEcho(b, dial(), 64) })
		b.Run("bulk/"+way[0], func(b *testing.B) { benchEcho(b, dial(), 8<<20) })
	}
}

func benchEcho(b *testing.B, conn net.Conn, size int) {
	defer conn.Close()
	out, in := make([]byte, size), make([]byte, size)
	b.SetBytes(int64(size))
	for b.Loop() {
		var wg sync.WaitGroup
		wg.Go(func() { _, _ = conn.Write(out) })
		if _, err := io.ReadFull(conn, in); err != nil {
			b.Fatal(err)
		}
		wg.Wait()
	}
}
