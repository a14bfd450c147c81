package gossip

import (
	"bytes"
	"log/slog"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/memberlist"
	"go.uber.org/goleak"
)

// raceDetector says that the tests run under it.
var raceDetector bool

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const testCluster = "8d3f7f8e-53a1-4c52-9c55-57d3f5a1b001"

// patience bounds every wait of a test: the machine may be busy.
const patience = 60 * time.Second

func testKey(b byte) []byte { return bytes.Repeat([]byte{b}, 32) }

// fast shortens memberlist's intervals.
func fast(m *memberlist.Config) {
	m.ProbeInterval, m.ProbeTimeout = 200*time.Millisecond, 100*time.Millisecond
	m.GossipInterval, m.PushPullInterval = 20*time.Millisecond, 500*time.Millisecond
	m.SuspicionMult, m.SuspicionMaxTimeoutMult = 2, 2
	m.DeadNodeReclaimTime = m.ProbeInterval
	m.TCPTimeout = 5 * time.Second
}

func testConfig(t testing.TB, name string) Config {
	return Config{
		NodeID: uuid.NewString(), ClusterID: testCluster, Bind: "127.0.0.1",
		Keys:   func() [][]byte { return [][]byte{testKey(1)} },
		Meta:   Meta{Name: name, PeerAddr: "127.0.0.1:7947", HTTPAddr: "127.0.0.1:8080", Version: "1.0.0"},
		Logger: slog.New(slog.NewTextHandler(newTestWriter(t), nil)).With("self", name),
		tune:   fast,
	}
}

// inFalseTime runs a test on a network in memory, where no pause of the machine makes a node
// suspect. The race detector gets sockets and real time: see simulate.
func inFalseTime(t *testing.T, test func(t *testing.T, node func(name string) Config)) {
	if raceDetector {
		test(t, func(name string) Config { return testConfig(t, name) })
		return
	}
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) }) // the last probes end
		net, host := NewNetwork(), byte(0)
		test(t, func(name string) Config {
			host++
			port, err := net.Transport(addr(host))
			if err != nil {
				t.Fatal(err)
			}
			cfg := testConfig(t, name)
			cfg.Transport = port
			return cfg
		})
	})
}

// testWriter writes to a test's log until it ends: memberlist's answers to probes outlive
// its shutdown.
type testWriter struct {
	mu sync.Mutex
	t  testing.TB // nil once it has ended
}

func newTestWriter(t testing.TB) *testWriter {
	w := &testWriter{t: t}
	t.Cleanup(func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.t = nil
	})
	return w
}

func (w *testWriter) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.t != nil {
		w.t.Logf("%s", bytes.TrimSpace(b))
	}
	return len(b), nil
}

func open(t testing.TB, cfg Config) *Pool {
	t.Helper()
	p, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { closePool(t, p) })
	return p
}

func closePool(t testing.TB, p *Pool) {
	t.Helper()
	if err := p.Close(); err != nil {
		t.Error(err)
	}
}

func join(t testing.TB, p *Pool, to ...*Pool) {
	t.Helper()
	for _, o := range to {
		if n, err := p.Join(t.Context(), o.Addr().String()); n != 1 || err != nil {
			t.Fatalf("join: reached %d, %v", n, err)
		}
	}
}

// openAll opens pools and joins them.
func openAll(t testing.TB, cfgs ...Config) []*Pool {
	t.Helper()
	pools := make([]*Pool, len(cfgs))
	for i, c := range cfgs {
		pools[i] = open(t, c)
		if i > 0 {
			join(t, pools[i], pools[0])
		}
	}
	for _, p := range pools {
		for _, o := range pools {
			await(t, p, o.cfg.NodeID, "alive", isState(StateAlive))
		}
	}
	return pools
}

// seen is all that a pool knows of a node.
type seen struct {
	Member
	Probes evidence
}

func member(p *Pool, id string) seen {
	m, _ := p.Member(id)
	p.mu.Lock()
	defer p.mu.Unlock()
	if r := p.known[id]; r != nil {
		return seen{m, r.probes}
	}
	return seen{}
}

// await waits until p's view of a node is as wanted.
func await(t testing.TB, p *Pool, id, want string, ok func(seen) bool) seen {
	t.Helper()
	timeout := time.After(patience)
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for {
		m := member(p, id)
		if m.ID != "" && ok(m) {
			return m
		}
		select {
		case <-tick.C:
		case <-timeout:
			t.Fatalf("%s sees %+v, want %s", p.cfg.Meta.Name, m, want)
		}
	}
}

func isState(s State) func(seen) bool { return func(m seen) bool { return m.State == s } }

// What a reason says of the problems that a member may have.
const (
	duplicateName = "also the name of "
	duplicateID   = "also claimed at "
	addressTaken  = "its address belongs to node "
	badMetadata   = "unreadable metadata"
	tcpOnly       = "answers over TCP but not over UDP"
)

func (m seen) has(problem string) bool { return strings.Contains(m.Reason, problem) }

func has(problem string) func(seen) bool { return func(m seen) bool { return m.has(problem) } }

// logLines collects log lines.
type logLines struct {
	mu    sync.Mutex
	lines []string
}

func (l *logLines) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines, string(b))
	return len(b), nil
}

func (l *logLines) count(text string) (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, line := range l.lines {
		if strings.Contains(line, text) {
			n++
		}
	}
	return n
}

func addr(host byte) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, host}), 7946)
}
