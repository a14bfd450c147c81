package stream

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/tenement-fleet/tenement/api"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// patience bounds every wait; only a test that hangs comes near it.
const patience = time.Minute

var db = api.Ref{Service: "db", ID: "main"}

// gates counts the streams that keep an instance awake.
type gates struct{ open atomic.Int64 }

func (g *gates) Keep(api.Ref) func() {
	g.open.Add(1)
	return func() { g.open.Add(-1) }
}
func (*gates) HasService(string) bool  { return true }
func (*gates) Ended(Info, int64, bool) {}

func newSet(t testing.TB, cfg Config) (*Set, *gates) {
	s, g := NewSet(cfg), new(gates)
	s.Serve(g)
	t.Cleanup(s.Close)
	return s, g
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// pair returns both ends of a TCP connection.
func pair(t testing.TB) (a, b *net.TCPConn) {
	ln := must(net.Listen("tcp", "127.0.0.1:0"))
	defer ln.Close()
	a, b = must(net.Dial("tcp", ln.Addr().String())).(*net.TCPConn), must(ln.Accept()).(*net.TCPConn)
	for _, c := range []net.Conn{a, b} {
		_ = c.SetDeadline(time.Now().Add(patience))
		t.Cleanup(func() { c.Close() })
	}
	return a, b
}

func unixPair(t testing.TB) (a, b *net.UnixConn) {
	fds := must(syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0))
	a, b = must(connOf(fds[0])).(*net.UnixConn), must(connOf(fds[1])).(*net.UnixConn)
	t.Cleanup(func() { a.Close(); b.Close() })
	return a, b
}

// through joins a client to a program through one set, or through two as if they were servers.
func through(t testing.TB, sets ...*Set) (client, program *net.TCPConn) {
	client, in := pair(t)
	out, program := pair(t)
	first, info := must(sets[0].Admit(in, Client{Name: "c"})), Info{Instance: db}
	if len(sets) == 1 {
		first.Join(info, End{Conn: in}, End{Conn: out})
		return client, program
	}
	near, far := pair(t)
	secret := NewSecret()
	must(sets[1].Admit(far, Client{Node: "n1"})).Join(info, End{Conn: far, Records: &Records{Secret: secret}}, End{Conn: out})
	info.Node = "n2"
	first.Join(info, End{Conn: in}, End{Conn: near, Records: &Records{Secret: secret, Dialled: true}})
	return client, program
}

// eachWay runs a test on one server and across two. The last set is that of the instance.
func eachWay(t *testing.T, test func(t *testing.T, sets []*Set, g *gates)) {
	for name, n := range map[string]int{"here": 1, "across": 2} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var sets []*Set
			var g *gates
			for range n {
				var s *Set
				s, g = newSet(t, Config{})
				sets = append(sets, s)
			}
			test(t, sets, g)
		})
	}
}

func awaitEmpty(t testing.TB, sets ...*Set) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	for _, s := range sets {
		if err := s.AwaitEmpty(ctx); err != nil {
			t.Fatalf("%d streams are left", s.Len())
		}
	}
}

func say(t testing.TB, from io.Writer, to io.Reader, text string) {
	t.Helper()
	must(io.WriteString(from, text))
	got := make([]byte, len(text))
	if _, err := io.ReadFull(to, got); err != nil || string(got) != text {
		t.Fatalf("got %q, %v; want %q", got, err, text)
	}
}

func TestHalfClose(t *testing.T) {
	eachWay(t, func(t *testing.T, sets []*Set, g *gates) {
		client, program := through(t, sets...)
		say(t, program, client, "the program speaks first")
		say(t, client, program, "question")
		_ = client.CloseWrite()
		if rest, err := io.ReadAll(program); err != nil || len(rest) > 0 {
			t.Fatalf("the program reads %q, %v", rest, err)
		}
		say(t, program, client, "answer")
		if n := g.open.Load(); n != 1 {
			t.Errorf("%d streams count at the gate", n)
		}
		program.Close()
		if _, err := io.ReadAll(client); err != nil {
			t.Errorf("the client sees %v", err)
		}
		if awaitEmpty(t, sets...); g.open.Load() != 0 {
			t.Error("the stream still counts at the gate")
		}
	})
}

func TestReset(t *testing.T) {
	eachWay(t, func(t *testing.T, sets []*Set, _ *gates) {
		for dir := range 2 {
			a, b := through(t, sets...)
			if dir == toClient {
				a, b = b, a
			}
			say(t, a, b, "last words")
			Reset(a)
			if _, err := io.ReadAll(b); !errors.Is(err, syscall.ECONNRESET) {
				t.Errorf("direction %d: the other end sees %v", dir, err)
			}
			awaitEmpty(t, sets...)
		}
	})
}

// TestGoneAfterHalfClose: nobody reads from a client that has closed its side. Its end is noticed all the same.
func TestGoneAfterHalfClose(t *testing.T) {
	s, _ := newSet(t, Config{})
	client, program := through(t, s)
	_ = client.CloseWrite()
	must(io.ReadAll(program))
	Reset(client)
	awaitEmpty(t, s)
}

func TestBounds(t *testing.T) {
	s, _ := newSet(t, Config{Most: 8})
	for i, step := range []struct {
		Client
		want error
	}{
		{Client{Name: "a", Outside: true}, nil},
		{Client{Name: "a", Outside: true}, nil},
		{Client{Name: "a", Outside: true}, ErrClient},
		{Client{Name: "b", Outside: true}, nil},
		{Client{Name: "b", Outside: true}, nil},
		{Client{Name: "c", Outside: true}, nil},
		{Client{Name: "c", Outside: true}, nil},
		{Client{Name: "d", Outside: true}, ErrAll},
		{Client{Name: "shop:alice"}, nil},
		{Client{Node: "n2"}, nil},
		{Client{Name: "shop:bob"}, ErrAll},
	} {
		if place, err := s.Admit(nil, step.Client); !errors.Is(err, step.want) {
			t.Fatalf("step %d: %v, want %v", i, err, step.want)
		} else if err == nil {
			t.Cleanup(place.Leave)
		}
	}
}

// TestDismiss: an idle connection is closed, and one whose program owes an answer is not.
func TestDismiss(t *testing.T) {
	t.Parallel()
	s, _ := newSet(t, Config{})
	busy, busyProgram := through(t, s)
	say(t, busy, busyProgram, "long query")
	idle, idleProgram := through(t, s)
	say(t, idle, idleProgram, "query")
	say(t, idleProgram, idle, "answer")
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() { s.Dismiss(ctx, db) })
	must(io.ReadAll(idle))
	say(t, busyProgram, busy, "late answer")
}

// pass hands all streams of a set to a new one.
func pass(t testing.TB, old *Set) (*Set, *gates) {
	next, g := newSet(t, Config{})
	to, from := unixPair(t)
	received := make(chan error)
	go func() { received <- next.Receive(from) }()
	err := old.Send(t.Context(), to)
	to.Close()
	if err := errors.Join(err, <-received); err != nil || old.Len() != 0 {
		t.Fatalf("%d streams stay: %v", old.Len(), err)
	}
	return next, g
}

// pour sends bytes from a seed until stop is closed, and checks them at the other end. Until then the
// reader takes one piece for each turn, so that the buffers on the way fill up.
func pour(t testing.TB, wg *sync.WaitGroup, from *net.TCPConn, to net.Conn, seed byte, stop <-chan struct{}, turns chan<- struct{}) {
	var sent atomic.Int64
	wg.Go(func() {
		defer from.CloseWrite() //nolint:errcheck // the reader tells
		source, buf := rand.NewChaCha8([32]byte{seed}), make([]byte, 300<<10)
		for {
			select {
			case <-stop:
				return
			default:
			}
			piece := buf[:1+rand.IntN(len(buf))]
			must(source.Read(piece))
			sent.Add(int64(len(piece)))
			if _, err := from.Write(piece); err != nil {
				t.Errorf("write: %v", err)
				return
			}
		}
	})
	wg.Go(func() {
		source, buf, want := rand.NewChaCha8([32]byte{seed}), make([]byte, 20<<10), make([]byte, 20<<10)
		for at := int64(0); ; {
			n, err := to.Read(buf)
			if must(source.Read(want[:n])); !bytes.Equal(buf[:n], want[:n]) {
				t.Errorf("wrong bytes after %d", at)
				to.Close()
				return
			}
			at += int64(n)
			select {
			case turns <- struct{}{}:
			case <-stop:
			}
			if err != nil {
				if !errors.Is(err, io.EOF) || at != sent.Load() {
					t.Errorf("got %d of %d bytes: %v", at, sent.Load(), err)
				}
				return
			}
		}
	})
}

// TestHandOverUnderLoad: no byte is lost or doubled, whatever a flow is doing.
func TestHandOverUnderLoad(t *testing.T) {
	eachWay(t, func(t *testing.T, sets []*Set, g *gates) {
		client, program := through(t, sets...)
		halfClosed, halfProgram := through(t, sets...)
		_ = halfClosed.CloseWrite()
		must(io.ReadAll(halfProgram))
		var wg sync.WaitGroup
		stop, turns := make(chan struct{}), make(chan struct{})
		pour(t, &wg, client, program, 1, stop, turns)
		pour(t, &wg, program, client, 2, stop, turns)
		for range 20 {
			for i := range sets {
				sets[i], g = pass(t, sets[i])
			}
			for n := rand.IntN(60); n > 0 && !t.Failed(); n-- {
				select {
				case <-turns:
				case <-time.After(patience):
					t.Error("no bytes arrive")
				}
			}
		}
		if n := g.open.Load(); n != 2 {
			t.Errorf("%d streams count at the successor's gate", n)
		}
		close(stop)
		wg.Wait()
		say(t, halfProgram, halfClosed, "answer")
		halfProgram.Close()
		awaitEmpty(t, sets...)
	})
}

// TestSuccessorGone: a stream that the successor does not confirm goes on where it is.
func TestSuccessorGone(t *testing.T) {
	s, g := newSet(t, Config{})
	client, program := through(t, s)
	to, from := unixPair(t)
	go func() {
		_, fds, _ := receiveParcel(from)
		closeAll(fds)
		from.Close()
	}()
	if err := s.Send(t.Context(), to); !errors.Is(err, io.EOF) || g.open.Load() != 1 {
		t.Errorf("%v; %d streams count at the gate", err, g.open.Load())
	}
	say(t, client, program, "still")
	say(t, program, client, "there")
}

func TestShelf(t *testing.T) {
	old, _ := newSet(t, Config{})
	next, _ := newSet(t, Config{})
	ln := must(net.Listen("tcp", "127.0.0.1:0")).(*net.TCPListener)
	to, from := unixPair(t)
	if err := errors.Join(old.Shelve("port", ln), ln.Close(), old.SendShelf(to), next.ReceiveShelf(from)); err != nil {
		t.Fatal(err)
	}
	old.ClearShelf()
	early := must(net.Dial("tcp", ln.Addr().String()))
	defer early.Close()
	f := next.Unshelve("port")
	defer f.Close()
	again := must(net.FileListener(f))
	defer again.Close()
	conn := must(again.Accept())
	defer conn.Close()
	say(t, early, conn, "waited in the backlog")
}

// TestIdleIsSmall: a stream that has been busy keeps no buffer and no pipe.
func TestIdleIsSmall(t *testing.T) {
	const streams, most = 100, 24 << 10
	s, _ := newSet(t, Config{})
	used := func() (memory int64, files int) {
		runtime.GC()
		runtime.GC() // empties the pools
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc + m.StackInuse), len(must(os.ReadDir("/proc/self/fd")))
	}
	text := string(make([]byte, 48<<10))
	memory, files := used()
	for range streams {
		client, program := through(t, s)
		say(t, client, program, text)
		say(t, program, client, text)
		say(t, program, client, "done")
	}
	after, filesAfter := used()
	each := (after - memory) / streams
	t.Logf("%d bytes a stream, with the test's two connections", each)
	if each > most || filesAfter-files > 4*streams+4 {
		t.Errorf("%d bytes a stream, and %d descriptors for %d", each, filesAfter-files, streams)
	}
}

func TestRecords(t *testing.T) {
	secret := NewSecret()
	ends := func() (out, in *Records) {
		const start = 1<<keyShift - 1 // the second record has another key
		return &Records{Secret: secret, Dialled: true, Sent: counter{Next: start}}, &Records{Secret: secret, Received: counter{Next: start}}
	}
	out, in := ends()
	first, second := out.sealAll([]byte("password")), out.sealAll([]byte("query"))
	if got, _, err := in.open(append(bytes.Clone(first), second...)); err != nil || string(got) != "passwordquery" || bytes.Contains(first, []byte("password")) {
		t.Errorf("%q, %v", got, err)
	}
	flipped := bytes.Clone(first)
	flipped[4] ^= 1
	for name, wire := range map[string][]byte{"repeated": append(bytes.Clone(first), first...), "left out": second, "changed": flipped} {
		_, in := ends()
		if _, _, err := in.open(wire); !errors.Is(err, errRecord) {
			t.Errorf("%s: %v", name, err)
		}
	}
	_, in = ends()
	in.Dialled = true
	if _, _, err := in.open(first); !errors.Is(err, errRecord) {
		t.Errorf("sent back: %v", err)
	}
}

// FuzzRecords: bytes arrive whole however the wire cuts them, and nothing else opens.
func FuzzRecords(f *testing.F) {
	f.Add([]byte("hello"), uint16(1))
	f.Add([]byte("\xff\xff"), uint16(3))
	f.Add(make([]byte, 2*maxRecord+1), uint16(30000))
	f.Fuzz(func(t *testing.T, text []byte, cut uint16) {
		secret := NewSecret()
		wire, in := (&Records{Secret: secret, Dialled: true}).sealAll(text), &Records{Secret: secret}
		var got []byte
		for len(wire) > 0 {
			n := min(len(wire), int(cut)+1)
			piece, _, err := in.open(append(make([]byte, len(in.Partial)), wire[:n]...))
			if err != nil {
				t.Fatal(err)
			}
			got, wire = append(got, piece...), wire[n:]
		}
		if !bytes.Equal(got, text) {
			t.Errorf("got %d of %d bytes", len(got), len(text))
		}
		if out, eof, _ := in.open(bytes.Clone(text)); len(out) > 0 || eof {
			t.Errorf("unsealed bytes open as %q", out)
		}
	})
}
