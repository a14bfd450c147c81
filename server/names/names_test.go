package names

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/nettest"
	"github.com/tenement-fleet/tenement/proxy/route"
	"github.com/tenement-fleet/tenement/proxy/stream"
	"github.com/tenement-fleet/tenement/runtime/network"
)

var alice = api.Ref{Service: "shop", ID: "alice"}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// rig is a keeper with shop:alice's sockets on loopback, and a mock of the server's resolver.
type rig struct {
	*Keeper
	t       *testing.T
	config  Config
	sockets Sockets
	stuck   chan struct{} // a question for stuck.example has arrived

	mu   sync.Mutex
	told []string
}

func newRig(t *testing.T) *rig {
	r := &rig{t: t, stuck: make(chan struct{}, 1000)}
	router := must(route.New(route.Config{Domain: "example.com"}))
	for name, ids := range map[string]string{"shop": "alice bob", "db": "alice bob", "cache": "main", "dev": "go ours"} {
		router.PutService(&api.Service{Name: name, Source: api.SourceFile, Port: map[string]int{"db": 5432}[name], Listen: map[string]int{"db": 15432, "cache": 6379}[name]})
		for id := range strings.FieldsSeq(ids) {
			router.PutInstance(&api.Instance{Service: name, ID: id, Source: api.SourceFile, Desired: api.DesiredRunning})
		}
	}
	router.PutService(&api.Service{Name: "dev", Source: api.SourceFile, Allow: []api.Callers{"shop:*"}}) // it has several instances
	shelf := stream.NewSet(stream.Config{})
	t.Cleanup(shelf.ClearShelf)
	resolvers := []string{fmt.Sprint("127.0.0.1:", nettest.ReservePort(t)), r.resolver()} // the first is down
	r.config = Config{
		Dir: filepath.Join(t.TempDir(), "names"), Router: router, Shelf: shelf, Logger: slog.New(slog.DiscardHandler),
		Resolvers: func() []string { return resolvers },
		Tell: func(_ api.Ref, line string) error {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.told = append(r.told, line)
			return nil
		},
		Outside: Outside{
			Bind: "127.0.0.1", Port: nettest.ReservePort(t), HTTPPort: 8080,
			Servers:   func() []netip.Addr { return []netip.Addr{netip.MustParseAddr("192.0.2.1")} },
			Instances: func(service string) int { return map[string]int{"db": 2, "cache": 1}[service] },
		},
	}
	r.sockets = Sockets{must(net.ListenPacket("udp", "127.0.0.1:0")), must(net.Listen("tcp", "127.0.0.1:0")), must(net.Listen("tcp", "127.0.0.1:0"))}
	r.open()
	t.Cleanup(r.release)
	return r
}

func (r *rig) open() {
	r.config.Registerer = prometheus.NewRegistry()
	r.Keeper = must(Open(r.t.Context(), r.config))
	if s, ok := r.Inherited("id"); ok {
		r.sockets = s
	}
	r.Serve("id", alice, r.sockets, nil)
	r.Begin()
}

func (r *rig) release() {
	if err := r.Release(); err != nil {
		r.t.Error(err)
	}
	r.sockets.close()
}

// resolver knows go.dev and many.example, and never answers stuck.example.
func (r *rig) resolver() string {
	address := fmt.Sprint("127.0.0.1:", nettest.ReservePort(r.t))
	handler := dns.HandlerFunc(func(w dns.ResponseWriter, req *dns.Msg) {
		m, name := new(dns.Msg).SetReply(req), req.Question[0].Name
		for i := range map[string]int{"go.dev.": 1, "many.example.": 100}[name] {
			m.Answer = append(m.Answer, addressRecord(name, netip.AddrFrom4([4]byte{203, 0, 113, byte(i)})))
		}
		switch {
		case name == "stuck.example.":
			r.stuck <- struct{}{}
			return
		case inZone(name):
			r.t.Errorf("%s has left the server", name)
		case len(m.Answer) == 0:
			m.Rcode = dns.RcodeNameError
		}
		_, _ = w.Write(pack(req, m, w.LocalAddr().Network()))
	})
	for _, s := range []*dns.Server{{PacketConn: must(net.ListenPacket("udp", address))}, {Listener: must(net.Listen("tcp", address))}} {
		started := make(chan struct{})
		s.Handler, s.NotifyStartedFunc = handler, func() { close(started) }
		go func() { _ = s.ActivateAndServe() }()
		<-started
		r.t.Cleanup(func() { _ = s.Shutdown() })
	}
	return address
}

func questionOf(text string) *dns.Msg {
	kind, name, _ := strings.Cut(text, " ")
	return new(dns.Msg).SetQuestion(name+".", dns.StringToType[kind])
}

func (r *rig) ask(at net.Addr, text string) *dns.Msg {
	r.t.Helper()
	client := dns.Client{Net: at.Network(), Timeout: time.Minute}
	m, _, err := client.Exchange(questionOf(text), at.String())
	if err != nil {
		r.t.Fatalf("%s: %v", text, err)
	}
	return m
}

// summary returns the code of an answer, and its first record's data.
func summary(m *dns.Msg) string {
	if len(m.Answer) == 0 {
		return dns.RcodeToString[m.Rcode]
	}
	return strings.TrimPrefix(m.Answer[0].String(), m.Answer[0].Header().String())
}

func (r *rig) check(s Sockets, table map[string]string) {
	r.t.Helper()
	for _, at := range []net.Addr{s.DNS.LocalAddr(), s.DNSStream.Addr()} {
		for text, want := range table {
			if got := summary(r.ask(at, text)); !strings.HasPrefix(got, want) {
				r.t.Errorf("%s over %s: got %s, want %s", text, at.Network(), got, want)
			}
		}
	}
}

func TestInside(t *testing.T) {
	r := newRig(t)
	own := summary(r.ask(r.sockets.DNS.LocalAddr(), "A alice.db.internal"))
	r.check(r.sockets, map[string]string{
		"A ALICE.Db.INTERNAL": own, "A alice.db": own, "A db": "198.19.", "A cache.internal": "198.19.",
		"AAAA db": "NOERROR", "MX db.internal": "NOERROR", "A _tcp.db.internal": "NOERROR", "SOA internal": "internal.",
		"SRV _postgresql._tcp.db.internal": "0 1 5432 db.internal.", "SRV _http._tcp.alice.db.internal": "0 1 80 alice.db.internal.",
		"SRV cache.internal": "0 1 1 cache.internal.",
		"PTR " + strings.TrimSuffix(must(dns.ReverseAddr(own)), "."): "alice.db.internal.", "PTR 0.0.19.198.in-addr.arpa": "NXDOMAIN",
		"A bob.db.internal": "NXDOMAIN", "AAAA bob.db.internal": "NXDOMAIN", "A bob.db": "NXDOMAIN", "A nothing": "NXDOMAIN",
		"A a.b.c.internal": "NXDOMAIN", "SRV _x._udp.db.internal": "NXDOMAIN", "AXFR internal": "REFUSED",
		"A go.dev": "203.0.113.0", "A go.dev.internal": "198.19.", "A ours.dev": "198.19.", "A nowhere.example": "NXDOMAIN",
	})
	if m := r.ask(r.sockets.DNS.LocalAddr(), "A many.example"); !m.Truncated {
		t.Error("a large answer over UDP is not marked as cut off")
	}
	if m := r.ask(r.sockets.DNSStream.Addr(), "A many.example"); len(m.Answer) != 100 {
		t.Errorf("%d addresses over TCP", len(m.Answer))
	}
}

func TestRefusalTellsNothingOfTenants(t *testing.T) {
	r := newRig(t)
	answer := func(id string) string {
		m := r.ask(r.sockets.DNS.LocalAddr(), "A "+id+".db.internal")
		m.Id = 0
		r.mu.Lock()
		defer r.mu.Unlock()
		return strings.ReplaceAll(m.String()+r.told[len(r.told)-1], id, "ID")
	}
	if exists, missing := answer("bob"), answer("zoe"); exists != missing || !strings.Contains(exists, "allow in [service.db] does not let it in") {
		t.Errorf("got\n%s\nand\n%s", exists, missing)
	}
	for i := range 50 {
		answer(fmt.Sprint("x", i/2))
	}
	if len(r.told) != maxNotes {
		t.Errorf("the log has %d lines", len(r.told))
	}
}

func TestAdviceOpensNoOtherTenant(t *testing.T) {
	r := newRig(t)
	r.config.Router.PutService(&api.Service{Name: "closed", Allow: []api.Callers{api.CallersNone}})
	r.config.Router.PutService(&api.Service{Name: "mail", Allow: []api.Callers{"*:{id}"}})
	r.config.Router.PutService(&api.Service{Name: "queue"})
	for name, want := range map[string]string{
		"queue": "'ten spawn queue:alice'", "mail": "'ten spawn mail:alice'", "closed": `"shop:{id}"`, "alice.closed": `"shop:{id}"`,
	} {
		r.ask(r.sockets.DNS.LocalAddr(), "A "+name+".internal")
		r.mu.Lock()
		if got := r.told[len(r.told)-1]; !strings.Contains(got, want) || strings.Contains(got, `"shop:alice"`) {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
		r.mu.Unlock()
	}
}

func TestOutside(t *testing.T) {
	r := newRig(t)
	r.check(r.outside, map[string]string{
		"A db.internal": "192.0.2.1", "A main.cache.internal": "192.0.2.1", "AAAA db.internal": "NOERROR",
		"SRV _postgresql._tcp.DB.internal": "0 1 15432 db.internal.", "SRV _http._tcp.x.shop.internal": "0 1 8080 x.shop.example.com.",
		"A shop.internal": "NOERROR", "SRV _https._tcp.shop.internal": "NOERROR", "A bob.db.internal": "NOERROR", "A eve.db.internal": "NOERROR",
		"A nothing.internal": "NXDOMAIN", "A go.dev": "REFUSED", "A db": "REFUSED",
	})
	r.config.Router.PutService(&api.Service{Name: "shop", Internal: true})
	r.config.Router.PutService(&api.Service{Name: "db", Internal: true, Listen: 15432})
	r.check(r.outside, map[string]string{
		"SRV _http._tcp.x.shop.internal": "NXDOMAIN", "SRV _http._tcp.db.internal": "NOERROR",
		"SRV _postgresql._tcp.db.internal": "0 1 15432 db.internal.",
	})
	r.check(r.sockets, map[string]string{"A db": "198.19."})
}

func TestForwardsAreBounded(t *testing.T) {
	r := newRig(t)
	conn := must(dns.Dial("udp", r.sockets.DNS.LocalAddr().String()))
	defer conn.Close()
	for range maxForwardsEach {
		if err := conn.WriteMsg(questionOf("A stuck.example")); err != nil {
			t.Fatal(err)
		}
		<-r.stuck
	}
	r.check(r.sockets, map[string]string{"A many.example": "SERVFAIL", "A db": "198.19."})
}

func TestQuestionsWaitForTheNextKeeper(t *testing.T) {
	r := newRig(t)
	var waiting []*dns.Conn
	addresses := []net.Addr{r.sockets.DNS.LocalAddr(), r.sockets.DNSStream.Addr(), r.outside.DNS.LocalAddr(), r.outside.DNSStream.Addr()}
	calls := r.sockets.Calls.Addr().String()
	r.HandOver()
	r.release()
	for _, at := range addresses {
		conn := must(dns.Dial(at.Network(), at.String()))
		defer conn.Close()
		if err := errors.Join(conn.SetDeadline(time.Now().Add(time.Minute)), conn.WriteMsg(questionOf("A db.internal"))); err != nil {
			t.Fatal(err)
		}
		waiting = append(waiting, conn)
	}
	call := must(net.Dial("tcp", calls))
	defer call.Close()
	r.open()
	for _, conn := range waiting {
		if m, err := conn.ReadMsg(); err != nil || len(m.Answer) != 1 {
			t.Errorf("at %s: %v, %v", conn.RemoteAddr(), m, err)
		}
	}
	if _, err := io.ReadAll(call); err == nil {
		t.Error("a connection to an address without a name is not reset")
	}
}

func TestBook(t *testing.T) {
	path := filepath.Join(t.TempDir(), "book")
	b := must(openBook(path))
	given := map[netip.Addr]api.Ref{}
	const count = 2000 // some thirty of them collide
	for i := range count {
		if i == 1000 { // ten was killed within a write
			f := must(os.OpenFile(path, os.O_APPEND|os.O_WRONLY, 0))
			must(f.WriteString("198.19.1.1 a-long-name-that-was-never-told.internal"))
			f.Close()
			b = must(openBook(path))
		}
		to := api.Ref{Service: "db", ID: fmt.Sprint(i)}
		given[must(b.address(to))] = to
	}
	b = must(openBook(path))
	for addr, want := range given {
		if got, _ := b.name(addr); got != want || must(b.address(want)) != addr || !network.Names.Contains(addr) {
			t.Fatalf("%s is %s, want %s", addr, got, want)
		}
	}
	for i := 0; len(b.byAddr) < maxNames; i++ {
		b.byAddr[b.free(fmt.Sprint(i))] = api.Ref{}
	}
	if _, err := b.address(alice); len(given) != count || !errors.Is(err, errBookFull) {
		t.Errorf("%d addresses, and then %v", len(given), err)
	}
}

func TestSystemResolvers(t *testing.T) {
	path := filepath.Join(t.TempDir(), "resolv.conf")
	if got := systemResolvers(path)(); fmt.Sprint(got) != "[127.0.0.1:53]" {
		t.Errorf("without a file: %v", got)
	}
	if err := os.WriteFile(path, []byte("# stub\nnameserver 127.0.0.53\nnameserver junk\nnameserver fe80::1%eth0\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if got := systemResolvers(path)(); fmt.Sprint(got) != "[127.0.0.53:53 [fe80::1%eth0]:53]" {
		t.Errorf("got %v", got)
	}
}

func FuzzQuestion(f *testing.F) {
	for _, text := range []string{"A db", "SRV _x._tcp.a.db.internal", "PTR 1.19.198.in-addr.arpa", `A a\.b.internal`, "NS _tcp", "A "} {
		f.Add(must(questionOf(text).SetEdns0(4096, true).Pack()))
	}
	router := must(route.New(route.Config{}))
	router.PutService(&api.Service{Name: "db", Allow: []api.Callers{"*"}})
	k := must(Open(f.Context(), Config{Router: router, Registerer: prometheus.NewRegistry()}))
	c := &caller{keeper: k, ref: alice, book: must(openBook(filepath.Join(f.TempDir(), "book")))}
	f.Fuzz(func(t *testing.T, packet []byte) {
		req, _ := readQuestion(packet)
		if req == nil {
			return
		}
		for _, answer := range []answerer{c.answer, k.answerOutside} {
			if m, _ := answer(req); m != nil && len(pack(req, m, "udp")) > maxUDP {
				t.Errorf("the answer is too large: %v", m)
			}
		}
	})
}
