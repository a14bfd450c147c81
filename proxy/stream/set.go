// Package stream joins pairs of connections, so that bytes flow both ways, and hands them to the next
// process. It knows nothing of how a connection finds its instance. proxy/DESIGN.md gives the reasons.
package stream

import (
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tenement-fleet/tenement/api"
)

// Why a connection has no place.
var (
	ErrAll    = errors.New("this server has too many TCP connections")
	ErrClient = errors.New("the client has too many TCP connections")
)

// An idle stream is one that has been quiet for idleAfter, and whose program owes no answer.
const (
	idleAfter = time.Second
	idleLook  = 50 * time.Millisecond
)

// Config bounds a Set. Zero fields bound nothing.
type Config struct {
	// Most is how many streams there may be. Outsiders may have three quarters of them, so that
	// instances can still call each other. One client may have a quarter.
	Most int
	// Descriptors refuses a connection whose descriptor has this number or a higher one.
	Descriptors int
}

// Node is the part of a server that knows the instances. A Set outlives it.
type Node interface {
	// Keep keeps an instance of this node awake until release is called.
	Keep(ref api.Ref) (release func())
	// HasService reports whether a service exists.
	HasService(name string) bool
	// Ended is told of each stream that has ended. It must not block.
	Ended(info Info, toClient int64, broken bool)
}

// Client is where a connection comes from.
type Client struct {
	// Name is what the client is counted by: its address, or an instance.
	Name string `json:"name,omitempty"`
	// Outside says that it has come to a port that everybody can reach.
	Outside bool `json:"outside,omitempty"`
	// Node is the server that passes the connection on, and has counted its client.
	Node string `json:"node,omitempty"`
}

// Info describes a stream.
type Info struct {
	Client   Client  `json:"client"`
	Address  string  `json:"address,omitempty"` // of the client
	Host     string  `json:"host,omitempty"`    // the name or port that the client has asked for
	Instance api.Ref `json:"instance"`
	// Node is the server that has the instance; empty for this one.
	Node  string    `json:"node,omitempty"`
	Began time.Time `json:"began"`
}

// Set holds the streams of a process. It is a collector of its own metrics.
type Set struct {
	cfg     Config
	base    time.Time
	pipes   chan struct{} // a place for each pipe in use
	refused *prometheus.CounterVec
	running sync.WaitGroup

	mu      sync.Mutex
	node    Node // nil before Serve
	closed  bool
	streams map[api.Ref]map[*stream]struct{}
	tallies map[string]*tally // by service
	changed chan struct{}     // closed when a stream or a place comes or goes; nil unless somebody waits
	places  int
	outside int
	clients map[string]int
	shelf   map[string]int // see Shelve
}

// NewSet returns an empty Set.
func NewSet(cfg Config) *Set {
	return &Set{
		cfg: cfg, base: time.Now(), pipes: make(chan struct{}, mostPipes), refused: newRefused(),
		streams: make(map[api.Ref]map[*stream]struct{}), tallies: make(map[string]*tally),
		clients: make(map[string]int), shelf: make(map[string]int),
	}
}

// Serve makes all streams, present and later, count at a node.
func (s *Set) Serve(n Node) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.node = n
	for _, all := range s.streams {
		for st := range all {
			before := st.release
			s.keep(st)
			before()
		}
	}
}

// keep counts a stream at its instance's gate. It needs mu.
func (s *Set) keep(st *stream) {
	if st.release = func() {}; s.node != nil && st.info.Node == "" {
		st.release = s.node.Keep(st.info.Instance)
	}
}

// Place is the right of a connection to become a stream.
type Place struct {
	set    *Set
	client Client
	taken  bool // by a stream, or left; guarded by Set.mu
}

// Admit finds a place for a new connection. The error is [ErrAll] or [ErrClient].
func (s *Set) Admit(conn net.Conn, c Client) (*Place, error) {
	short := s.cfg.Descriptors > 0 && descriptor(socketOf(conn)) >= s.cfg.Descriptors
	s.mu.Lock()
	defer s.mu.Unlock()
	most, share := s.cfg.Most, max(s.cfg.Most/4, 1)
	switch {
	case most > 0 && c.Node == "" && s.clients[c.Name] >= share:
		s.Refused(ReasonClient)
		return nil, ErrClient
	case short, s.closed, most > 0 && (s.places >= most || c.Outside && s.outside >= 3*share):
		s.Refused(ReasonAll)
		return nil, ErrAll
	}
	s.count(c, 1)
	return &Place{set: s, client: c}, nil
}

// Client returns whose place it is.
func (p *Place) Client() Client { return p.client }

// Leave gives the place back, unless a stream has taken it.
func (p *Place) Leave() {
	p.set.mu.Lock()
	defer p.set.mu.Unlock()
	if !p.taken {
		p.taken = true
		p.set.count(p.client, -1)
	}
}

// count needs mu.
func (s *Set) count(c Client, n int) {
	if s.places += n; c.Outside {
		s.outside += n
	}
	if s.clients[c.Name] += n; s.clients[c.Name] == 0 {
		delete(s.clients, c.Name)
	}
	s.signal()
}

// signal needs mu.
func (s *Set) signal() {
	if s.changed != nil {
		close(s.changed)
		s.changed = nil
	}
}

// Join lets bytes flow between two ends until both are done, or one breaks. It returns at once, and
// takes the connections over.
func (p *Place) Join(info Info, client, program End) {
	info.Client = p.client
	st := newStream(p.set, info, client, program)
	s := p.set
	s.mu.Lock()
	defer s.mu.Unlock()
	p.taken = true
	s.add(st)
	st.tally.total.Add(1)
	st.tally.bytes[toProgram].Add(uint64(len(client.Early)))
	s.start(st)
}

// add enters a stream whose place is counted. It needs mu.
func (s *Set) add(st *stream) {
	ref := st.info.Instance
	if s.streams[ref] == nil {
		s.streams[ref] = make(map[*stream]struct{})
	}
	s.streams[ref][st] = struct{}{}
	st.tally = s.tallyOf(st.info)
	st.tally.open++
	s.keep(st)
	s.signal()
}

// start needs mu.
func (s *Set) start(st *stream) {
	if s.closed {
		st.end(false)
		s.forget(st)
		return
	}
	stopped := make(chan struct{})
	st.stopped = stopped
	s.running.Go(func() {
		defer close(stopped)
		if !st.run() {
			return // it is handed over
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.node != nil {
			s.node.Ended(st.info, st.flows[toClient].bytes, st.broken.Load())
		}
		s.forget(st)
	})
}

// forget needs mu.
func (s *Set) forget(st *stream) {
	ref := st.info.Instance
	if delete(s.streams[ref], st); len(s.streams[ref]) == 0 {
		delete(s.streams, ref)
	}
	st.tally.open--
	st.release()
	s.count(st.info.Client, -1)
}

// find returns the streams for which a test holds.
func (s *Set) find(which func(*stream) bool) (found []*stream) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, all := range s.streams {
		for st := range all {
			if which(st) {
				found = append(found, st)
			}
		}
	}
	return found
}

// Cut resets the streams for which a test holds.
func (s *Set) Cut(which func(Info) bool) {
	for _, st := range s.find(func(st *stream) bool { return which(st.info) }) {
		st.end(true)
	}
}

// Dismiss closes each stream of an instance on this node as soon as it is idle, until ctx ends. A pool
// of connections would otherwise hold up every stop.
func (s *Set) Dismiss(ctx context.Context, ref api.Ref) {
	look := time.NewTicker(idleLook)
	defer look.Stop()
	for {
		s.mu.Lock()
		all := slices.Collect(maps.Keys(s.streams[ref]))
		s.mu.Unlock()
		for _, st := range all {
			if st.info.Node == "" && st.idle() {
				st.end(false)
			}
		}
		select {
		case <-look.C:
		case <-ctx.Done():
			return
		}
	}
}

// nextChange returns how many places are taken, and a channel that is closed at the next change.
func (s *Set) nextChange() (places int, changed <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.changed == nil {
		s.changed = make(chan struct{})
	}
	return s.places, s.changed
}

// AwaitEmpty returns when no connection has a place, or with ctx's cause.
func (s *Set) AwaitEmpty(ctx context.Context) error {
	for {
		places, changed := s.nextChange()
		if places == 0 {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// Len returns how many connections have a place.
func (s *Set) Len() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.places
}

// Drain closes each stream as soon as it is idle. It returns when none is left, or with ctx's cause.
func (s *Set) Drain(ctx context.Context) error {
	look := time.NewTicker(idleLook)
	defer look.Stop()
	for s.Len() > 0 {
		for _, st := range s.find((*stream).idle) {
			st.end(false)
		}
		select {
		case <-look.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// Close ends all streams, and refuses new ones.
func (s *Set) Close() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	for _, st := range s.find(func(*stream) bool { return true }) {
		st.end(!st.idle())
	}
	s.running.Wait()
	s.ClearShelf()
}
