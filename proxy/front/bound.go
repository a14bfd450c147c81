package front

import (
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/time/rate"
)

// addressShare is the part of all connections that one address may have: a quarter. The visitors behind
// one proxy or router hardly need more, and no address can take all.
const addressShare = 4

// warnEvery is how often the same warning, which strangers can cause, is logged.
const warnEvery = 10 * time.Second

// Why a connection is refused.
var (
	errAll         = errors.New("all")
	errAddress     = errors.New("address")
	errDescriptors = errors.New("descriptors")
	errUnfinished  = errors.New("unfinished")
	errHeader      = errors.New("proxy_header")
)

// BoundConfig is what a Bound is made from. Zero fields bound nothing.
type BoundConfig struct {
	// Connections is how many there may be. One address may have a quarter of them, a trusted
	// proxy all.
	Connections    int
	TrustedProxies []netip.Prefix
	// ProxyProtocol lets a trusted proxy begin a connection with a header of the PROXY protocol, version 1
	// or 2. The connection is then that of the client whom the header names. It works on Linux only.
	ProxyProtocol bool
	// Descriptors is how many file descriptors there may be when a connection is accepted; the rest
	// is left to the process. A connection whose descriptor is this number or higher is refused. That
	// works because the kernel hands out the lowest free number.
	Descriptors int
	Logger      *slog.Logger // slog.Default when nil
}

// Bound bounds the connections of visitors over all ports that share it. A request over HTTP/2 counts
// as a connection, because it costs as much. A Bound is a collector of its own metrics.
type Bound struct {
	cfg   BoundConfig
	share int64
	lobby *lobby
	open  atomic.Int64
	// accepted counts connections, also those that were refused then.
	accepted atomic.Int64

	mu     sync.Mutex
	guests map[origin]*guest // with a connection

	refused  *prometheus.CounterVec
	failures prometheus.Counter
	gauge    prometheus.GaugeFunc
	warnings map[error]*rate.Limiter
}

// origin is what connections are counted by: an address, or else the caller of a [Call].
type origin struct {
	addr   netip.Addr
	caller string
}

// guest is an origin that has connections.
type guest struct {
	origin
	trusted bool
	conns   int          // guarded by Bound.mu
	open    atomic.Int64 // these and requests over HTTP/2
}

// NewBound returns a Bound.
func NewBound(cfg BoundConfig) *Bound {
	if cfg.Logger == nil {
		cfg.Logger = slog.Default()
	}
	b := &Bound{
		cfg: cfg, share: max(int64(cfg.Connections)/addressShare, 1), guests: make(map[origin]*guest), lobby: newLobby(),
		refused: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "tenement_connections_refused_total",
			Help: "Connections, and requests over HTTP/2, refused: all have too many, the address has, file descriptors are short, an unfinished handshake made way, or a PROXY header is malformed.",
		}, []string{"reason"}),
		failures: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "tenement_accept_failures_total", Help: "Times that a connection could not be accepted, and was left waiting.",
		}),
		warnings: make(map[error]*rate.Limiter),
	}
	b.gauge = prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "tenement_connections", Help: "Connections that visitors have open, and their requests over HTTP/2.",
	}, func() float64 { return float64(b.open.Load()) })
	for _, reason := range []error{errAll, errAddress, errDescriptors, errUnfinished, errHeader, nil} {
		b.warnings[reason] = rate.NewLimiter(rate.Every(warnEvery), 1)
		if reason != nil {
			b.refused.WithLabelValues(reason.Error())
		}
	}
	return b
}

// Describe implements prometheus.Collector.
func (b *Bound) Describe(ch chan<- *prometheus.Desc) { prometheus.DescribeByCollect(b, ch) }

// Collect implements prometheus.Collector.
func (b *Bound) Collect(ch chan<- prometheus.Metric) {
	b.refused.Collect(ch)
	b.failures.Collect(ch)
	b.gauge.Collect(ch)
}

// Accepted returns how many connections have been accepted, also those that were refused then.
func (b *Bound) Accepted() int64 { return b.accepted.Load() }

// admit finds a place for a new connection with the given descriptor. The error is one of those above.
func (b *Bound) admit(remote net.Addr, number int) (*place, error) {
	if b.cfg.Descriptors > 0 && number >= b.cfg.Descriptors {
		return nil, errDescriptors
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	g := b.guestAt(remote)
	if err := b.take(g); err != nil {
		return nil, err
	}
	g.conns++
	b.guests[g.origin] = g
	return &place{bound: b, guest: g}, nil
}

// believes reports whether a new connection may begin with a PROXY header.
func (b *Bound) believes(p *place) bool { return b.cfg.ProxyProtocol && p.guest.trusted }

// guestAt returns the guest of an address, a new one if need be. It needs mu.
func (b *Bound) guestAt(remote net.Addr) *guest {
	addr, trusted := b.addressOf(remote)
	from := origin{addr: addr}
	if c, ok := remote.(caller); ok {
		from.caller = string(c)
	}
	if g := b.guests[from]; g != nil {
		return g
	}
	return &guest{origin: from, trusted: trusted}
}

// forget takes a connection from a guest's count, but not from the count of all. It needs mu.
func (b *Bound) forget(g *guest) {
	g.open.Add(-1)
	if g.conns--; g.conns == 0 {
		delete(b.guests, g.origin)
	}
}

// take counts one more of a guest's, if there is room.
func (b *Bound) take(g *guest) error {
	all, own := b.open.Add(1), g.open.Add(1)
	switch most := int64(b.cfg.Connections); {
	case most == 0:
		return nil
	case own > b.share && !g.trusted:
		b.give(g)
		return errAddress
	case all > most:
		b.give(g)
		return errAll
	}
	return nil
}

func (b *Bound) give(g *guest) {
	b.open.Add(-1)
	g.open.Add(-1)
}

// noteRefused counts a refused connection, and tells the operator why and what to do about it.
func (b *Bound) noteRefused(reason error, remote string) {
	b.refused.WithLabelValues(reason.Error()).Inc()
	if !b.warnings[reason].Allow() {
		return
	}
	switch {
	case errors.Is(reason, errAddress) && strings.HasPrefix(remote, callerPrefix):
		b.cfg.Logger.Warn("an instance has too many HTTP connections to internal names", "remote", remote, "most", b.share)
	case errors.Is(reason, errAddress):
		b.cfg.Logger.Warn("an address has too many connections: if it is a proxy in front, name it in trusted_proxies",
			"remote", remote, "most", b.share)
	case errors.Is(reason, errAll):
		b.cfg.Logger.Warn("there are too many connections: max_connections says how many there may be", "most", b.cfg.Connections)
	case errors.Is(reason, errUnfinished):
		b.cfg.Logger.Warn("too many connections have not finished their handshake: the oldest are closed", "remote", remote)
	case errors.Is(reason, errHeader):
		b.cfg.Logger.Warn("a trusted proxy has sent a malformed PROXY header: its connection is closed", "remote", remote)
	default:
		b.cfg.Logger.Warn("file descriptors are short, new connections are closed: raise the limit on open files", "left_to_visitors", b.cfg.Descriptors)
	}
}

// noteFailure counts and logs that accepting has failed.
func (b *Bound) noteFailure(err error, retryIn time.Duration) {
	b.failures.Inc()
	if b.warnings[nil].Allow() {
		b.cfg.Logger.Error("connections can't be accepted, trying again", "error", err, "retry_in", retryIn)
	}
}

// place is a connection's place in its Bound.
type place struct {
	bound *Bound
	guest *guest
	left  bool // guarded by Bound.mu
}

// another counts a request over HTTP/2 until done is called. It fails if there is no room.
func (p *place) another() (done func(), err error) {
	if err := p.bound.take(p.guest); err != nil {
		return nil, err
	}
	return func() { p.bound.give(p.guest) }, nil
}

// move counts the connection as that of another client. It fails if that client has its share.
func (p *place) move(client net.Addr) error {
	b := p.bound
	b.mu.Lock()
	defer b.mu.Unlock()
	if p.left {
		return net.ErrClosed
	}
	g := b.guestAt(client)
	if own := g.open.Add(1); b.cfg.Connections > 0 && own > b.share && !g.trusted {
		g.open.Add(-1)
		return errAddress
	}
	g.conns++
	b.guests[g.origin] = g
	b.forget(p.guest)
	p.guest = g
	return nil
}

// leave gives the place back, once.
func (p *place) leave() {
	b := p.bound
	b.mu.Lock()
	defer b.mu.Unlock()
	if !p.left {
		p.left = true
		b.open.Add(-1)
		b.forget(p.guest)
	}
}

// addressOf returns the address by which a client counts. For IPv6 that is its /64, the smallest network
// that a client is given.
func (b *Bound) addressOf(remote net.Addr) (addr netip.Addr, trusted bool) {
	tcp, ok := remote.(*net.TCPAddr)
	if !ok {
		return addr, false
	}
	addr = tcp.AddrPort().Addr().Unmap().WithZone("")
	if slices.ContainsFunc(b.cfg.TrustedProxies, func(p netip.Prefix) bool { return p.Contains(addr) }) {
		return addr, true
	}
	if network, err := addr.Prefix(64); err == nil && addr.Is6() {
		return network.Addr(), false
	}
	return addr, false
}
