package listen

import (
	"bufio"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/nettest"
	"github.com/tenement-fleet/tenement/proxy"
	"github.com/tenement-fleet/tenement/proxy/route"
	"github.com/tenement-fleet/tenement/proxy/stream"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// patience bounds every wait; only a test that hangs comes near it.
const patience = time.Minute

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// certificate returns one that tells who has ended TLS.
func certificate(owner string) *tls.Certificate {
	public, private, _ := ed25519.GenerateKey(nil)
	template := &x509.Certificate{DNSNames: []string{owner}, NotAfter: time.Now().Add(time.Hour)}
	return &tls.Certificate{Certificate: [][]byte{must(x509.CreateCertificate(rand.Reader, template, template, public, private))}, PrivateKey: private}
}

// rig is the port of the service db under example.com. Ten has a certificate for the instance "ended".
type rig struct {
	t       *testing.T
	router  *route.Router
	ports   *Ports
	port    int
	reached chan string // the instance of each connection to a program
}

type noWaker struct{}

func (noWaker) Wake(context.Context, api.Ref) error { return errors.New("nothing sleeps here") }

func newRig(t *testing.T) *rig {
	g := &rig{t: t, router: must(route.New(route.Config{Domain: "example.com"})), port: nettest.ReservePort(t), reached: make(chan string, 100)}
	log, streams := slog.New(slog.DiscardHandler), stream.NewSet(stream.Config{})
	p := must(proxy.New(proxy.Config{Router: g.router, Waker: noWaker{}, Local: http.NotFoundHandler(), Streams: streams, Logger: log}))
	g.ports = New(Config{
		Host: "127.0.0.1", Proxy: p, Router: g.router, Streams: streams, Retry: 10 * time.Millisecond, Logger: log,
		Certificate: func(name string) *tls.Certificate {
			if name == "ended.db.example.com" {
				return certificate("ten")
			}
			return nil
		},
		Fallback: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return certificate("cluster"), nil },
	})
	t.Cleanup(func() { g.ports.Close(); streams.Close(); p.Close() })
	for _, name := range []string{"db", "other"} {
		s := &api.Service{Name: name, Command: "true"}
		s.SetDefaults()
		g.router.PutService(s)
	}
	g.ports.Put("db", g.port)
	g.ports.Serve()
	return g
}

// run starts an instance whose program answers a line with its id, after prepare.
func (g *rig) run(ref string, weight int, prepare func(net.Conn) net.Conn) {
	r, ln := must(api.ParseRef(ref)), must(net.Listen("tcp", "127.0.0.1:0"))
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	g.t.Cleanup(func() { cancel(); ln.Close(); wg.Wait() })
	wg.Go(func() {
		for conn, err := ln.Accept(); err == nil; conn, err = ln.Accept() {
			g.reached <- r.ID
			context.AfterFunc(ctx, func() { conn.Close() })
			wg.Go(func() {
				over := prepare(conn)
				if _, err := bufio.NewReader(over).ReadString('\n'); err == nil {
					fmt.Fprintln(over, r.ID)
				}
			})
		}
	})
	in := &api.Instance{Service: r.Service, ID: r.ID, Weight: &weight}
	in.SetDefaults()
	g.router.PutInstance(in)
	g.router.Open(r, api.Endpoint{Network: "tcp", Address: ln.Addr().String()})
	target := must(g.router.Await(ctx, r))
	backend, _ := target.Claim()
	backend.Ready.Store(true) // these programs know no question whether they are starting
	target.Release(backend, time.Now())
}

func plain(conn net.Conn) net.Conn { return conn }

func withTLS(conn net.Conn) net.Conn {
	return tls.Server(conn, &tls.Config{Certificates: []tls.Certificate{*certificate("program")}})
}

// postgres answers the request for TLS.
func postgres(answer string, then func(net.Conn) net.Conn) func(net.Conn) net.Conn {
	return func(conn net.Conn) net.Conn {
		request := make([]byte, 8)
		if _, err := io.ReadFull(conn, request); err != nil || string(request) != stream.SSLRequestBytes {
			conn.Close()
		}
		fmt.Fprint(conn, answer)
		return then(conn)
	}
}

func (g *rig) dialFrom(from string) net.Conn {
	d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
	conn := must(d.Dial("tcp", g.ports.address(g.port)))
	_ = conn.SetDeadline(time.Now().Add(patience))
	g.t.Cleanup(func() { conn.Close() })
	return conn
}

func (g *rig) dial() net.Conn { return g.dialFrom("127.0.0.1") }

// ask returns who answers, or "refused".
func ask(conn net.Conn) string {
	fmt.Fprintln(conn, "who")
	line, err := bufio.NewReader(conn).ReadString('\n')
	switch {
	case errors.Is(err, syscall.ECONNRESET), errors.Is(err, syscall.EPIPE):
		return "refused"
	case strings.Contains(line, "C57P03"):
		return "told"
	case err != nil:
		return err.Error()
	}
	return strings.TrimSpace(line)
}

// askTLS is ask with a name. It adds whose certificate it has seen, and the protocol.
func askTLS(conn net.Conn, name string, protocols ...string) string {
	over := tls.Client(conn, &tls.Config{ServerName: name, InsecureSkipVerify: true, NextProtos: protocols})
	who := ask(over)
	if state := over.ConnectionState(); state.HandshakeComplete {
		return strings.TrimSpace(who + " by " + state.PeerCertificates[0].DNSNames[0] + " " + state.NegotiatedProtocol)
	}
	return who
}

func (g *rig) request(conn net.Conn, request, want string) net.Conn {
	g.t.Helper()
	for _, b := range []byte(request) {
		must(conn.Write([]byte{b}))
	}
	got := make([]byte, 1)
	if _, err := io.ReadFull(conn, got); err != nil || string(got) != want {
		g.t.Fatalf("the answer is %q, %v; want %q", got, err, want)
	}
	return conn
}

func (g *rig) want(got, want string) {
	g.t.Helper()
	if got != want {
		g.t.Errorf("got %q, want %q", got, want)
	}
}

func TestNames(t *testing.T) {
	g := newRig(t)
	g.run("db:weighted", 100, withTLS)
	g.run("db:passed", 0, withTLS)
	g.run("db:ended", 0, plain)
	g.run("other:passed", 100, withTLS)
	g.router.ChangeRoutes([]*api.Route{
		{Name: "own", Hosts: []string{"db.customer.test"}, Backends: []api.Backend{{Service: "db", Instance: "passed", Weight: new(100)}}},
		{Name: "web", Hosts: []string{"www.customer.test"}, Backends: []api.Backend{{Service: "other", Weight: new(100)}}},
	}, nil)
	for name, want := range map[string]string{
		"passed.db.example.com": "passed by program", "PASSED.db.Example.com": "passed by program", "ended.db.example.com": "ended by ten",
		"db.customer.test": "passed by program",
		"":                 "weighted by program", "db.example.com": "weighted by program", "example.com": "weighted by program",
		"nobody.db.example.com": "refused", "passed.other.example.com": "refused", "other.example.com": "refused",
		"www.customer.test": "refused", "elsewhere.test": "refused", "a.passed.db.example.com": "refused", "no name": "refused",
	} {
		if got := askTLS(g.dial(), name); got != want {
			t.Errorf("%q: got %q, want %q", name, got, want)
		}
	}
	named := 0
	for len(g.reached) > 0 {
		if <-g.reached != "weighted" { // which a client that is slow to speak reaches too, see TestLateName
			named++
		}
	}
	if named != 4 {
		t.Errorf("%d connections have reached a program by its name", named)
	}
}

func TestPostgres(t *testing.T) {
	g := newRig(t)
	g.run("db:ended", 100, plain)
	g.run("db:own", 0, postgres("S", withTLS))
	g.run("db:none", 0, postgres("N", plain))
	for id, want := range map[string]string{"ended": "ended by ten", "own": "own by program", "none": "none by cluster", "nobody": "told by cluster"} {
		conn := g.request(g.dial(), "\x00\x00\x00\x08\x04\xd2\x16\x30", "N")
		g.want(askTLS(g.request(conn, stream.SSLRequestBytes, "S"), id+".db.example.com"), want)
	}
	g.want(askTLS(g.dial(), "ended.db.example.com", alpnPostgres), "ended by ten postgresql")
	g.want(askTLS(g.dial(), "nobody.db.example.com", alpnPostgres), "told by cluster postgresql")
	g.want(ask(g.request(g.dial(), "\x00\x00\x00\x08\x04\xd2\x16\x30", "N")), "ended")
	g.want(ask(g.request(g.dial(), stream.SSLRequestBytes, "S")), "refused")
}

func TestPostgresWithoutName(t *testing.T) {
	g := newRig(t)
	g.run("db:alice", 0, plain)
	secure := tls.Client(g.request(g.dial(), stream.SSLRequestBytes, "S"), &tls.Config{InsecureSkipVerify: true})
	for _, conn := range []net.Conn{g.dial(), secure} {
		fmt.Fprint(conn, "\x00\x00\x00\x10\x00\x03\x00\x00user\x00a\x00\x00")
		if got, err := io.ReadAll(conn); !strings.Contains(string(got), "host=ID.db.example.com") {
			t.Errorf("%T: got %q, %v", conn, got, err)
		}
	}
}

func TestProgramSpeaksFirst(t *testing.T) {
	g := newRig(t)
	g.run("db:main", 100, func(conn net.Conn) net.Conn { fmt.Fprint(conn, "!"); return conn })
	conn := g.request(g.dial(), "", "!")
	fmt.Fprint(conn, stream.SSLRequestBytes) // means nothing now
	g.want(ask(conn), "main")
}

// TestLateName: a client that was taken for a silent one still gets the instance that it names, or none.
func TestLateName(t *testing.T) {
	g := newRig(t)
	g.run("db:weighted", 100, withTLS)
	g.run("db:named", 0, withTLS)
	for id, want := range map[string]string{"nobody": "refused", "named": "named by program"} {
		for len(g.reached) > 0 {
			<-g.reached
		}
		conn := g.dial()
		g.want(<-g.reached, "weighted")
		g.want(askTLS(conn, id+".db.example.com"), want)
	}
}

func TestGuards(t *testing.T) {
	g := newRig(t)
	g.run("db:office", 100, withTLS)
	g.run("db:password", 100, withTLS)
	guarded := func(id string, guard *api.Guard) *api.Route {
		return &api.Route{Name: id, Hosts: []string{id + ".test"}, Guard: guard, Backends: []api.Backend{{Service: "db", Instance: id, Weight: new(100)}}}
	}
	g.router.ChangeRoutes([]*api.Route{
		guarded("office", &api.Guard{Allow: []string{"127.0.0.9"}}),
		guarded("password", &api.Guard{Users: []api.GuardUser{{Name: "anna", Hash: "x"}}}),
	}, nil)
	for _, name := range []string{"", "db.example.com", "db.example.com", "office.db.example.com", "office.test"} {
		g.want(askTLS(g.dial(), name), "refused")
		g.want(askTLS(g.dialFrom("127.0.0.9"), name), "office by program")
	}
	for _, name := range []string{"password.db.example.com", "password.test"} {
		g.want(askTLS(g.dialFrom("127.0.0.9"), name), "refused")
	}
}

func TestPortInUse(t *testing.T) {
	g := newRig(t)
	g.run("db:main", 100, plain)
	before := g.ports.address(g.port)
	g.port = nettest.ReservePort(t)
	other := must(net.Listen("tcp", g.ports.address(g.port)))
	g.ports.Put("db", g.port)
	if got := g.ports.Problems("n1"); len(got) != 1 || got[0].About != "service db" || !strings.Contains(got[0].Reason, "is in use by") {
		t.Errorf("%+v", got)
	}
	if _, err := net.Dial("tcp", before); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("the former port: %v", err)
	}
	other.Close()
	for end := time.Now().Add(patience); len(g.ports.Problems("n1")) > 0; <-time.After(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("the port is not tried again")
		}
	}
	g.want(ask(g.dial()), "main")
}

// FuzzOpening: whatever a client sends is passed on as it came, and a verdict holds for longer input.
func FuzzOpening(f *testing.F) {
	for _, seed := range []string{"", "\x00", stream.SSLRequestBytes, "\x16\x03\x01\x00\x04\x01\x00\x00\x00", "\x16\x03\x01\xff\xff\x01", "PING\r\n"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, p []byte) {
		for n := range min(len(p), 10) {
			if early := stream.OpeningOf(p[:n]); early != stream.Unclear && early != stream.OpeningOf(p) {
				t.Errorf("%d bytes are %d, all are %d", n, early, stream.OpeningOf(p))
			}
		}
		half := len(p) / 2
		_, read, _ := readHello(mute{in: strings.NewReader(string(p[half:]))}, []byte(string(p[:half])))
		if !strings.HasPrefix(string(p), string(read)) {
			t.Errorf("read %q", read)
		}
	})
}
