// Package names answers the names under .internal, and carries the connections that programs make to them.
// DESIGN.md beside this file says why it is built as it is.
package names

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/time/rate"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/proxy/route"
)

// answersWait is how long a release waits for the answers under way. A client without one asks again.
const answersWait = 500 * time.Millisecond

// Config configures [Open]. All fields but Resolvers and Outside are required.
type Config struct {
	// Dir holds the addresses that programs were told. It is made when the first is.
	Dir    string
	Router *route.Router
	// HTTP takes a connection to port 80 of a name. Its remote address is a [route.Call].
	HTTP func(net.Conn)
	// Carry takes over a connection to a port of where a call leads; port 0 is the instance's endpoint. It
	// returns once bytes flow, or the connection is reset.
	Carry func(conn net.Conn, from api.Ref, to route.Match, port int) error
	Shelf Shelf
	// Tell adds a line to the log of an instance.
	Tell func(api.Ref, string) error
	// Resolvers lists the server's resolvers as host:port; nil means those of /etc/resolv.conf.
	Resolvers  func() []string
	Outside    Outside
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// Keeper serves the names in all private networks of a node, and on its DNS port.
type Keeper struct {
	cfg       Config
	metrics   *metrics
	forwarder *forwarder
	outside   Sockets
	logLimit  *rate.Limiter

	ctx    context.Context // of the answers under way
	cancel context.CancelFunc
	begun  chan struct{} // closed by Begin
	paused chan struct{} // closed under mu; no loop starts afterwards

	accepting sync.WaitGroup // the loops that accept calls
	joining   atomic.Int64   // TCP connections that are accepted, and not carried yet
	loops     sync.WaitGroup // those that read questions
	work      sync.WaitGroup // the answers under way
	watchers  sync.WaitGroup // they wait for the ends of networks

	mu        sync.Mutex
	served    map[string]Sockets // by the network's id
	notes     map[api.Ref]*notes // of the instances that have a network
	handsOver bool
}

// Open returns a keeper. Release frees it.
func Open(ctx context.Context, cfg Config) (_ *Keeper, err error) {
	if cfg.Resolvers == nil {
		cfg.Resolvers = systemResolvers("/etc/resolv.conf")
	}
	k := &Keeper{
		cfg: cfg, forwarder: &forwarder{list: cfg.Resolvers, slots: make(chan struct{}, maxForwards)},
		begun: make(chan struct{}), paused: make(chan struct{}), logLimit: rate.NewLimiter(1, 20),
		served: map[string]Sockets{}, notes: map[api.Ref]*notes{},
	}
	if k.metrics, err = newMetrics(cfg.Registerer); err != nil {
		return nil, fmt.Errorf("register metrics of names: %w", err)
	}
	if cfg.Outside.Port != 0 {
		if err := k.openOutside(ctx); err != nil {
			return nil, err
		}
	}
	k.ctx, k.cancel = context.WithCancel(context.WithoutCancel(ctx))
	return k, nil
}

// Begin says that every running program is adopted, and that calls can be carried. It removes what is
// left of other networks.
func (k *Keeper) Begin() {
	k.mu.Lock()
	defer k.mu.Unlock()
	entries, _ := os.ReadDir(k.cfg.Dir) // there may be none
	for _, e := range entries {
		if _, ok := k.served[e.Name()]; !ok {
			_ = os.Remove(filepath.Join(k.cfg.Dir, e.Name())) // the next start tries again
		}
	}
	if k.outside.DNS != nil {
		k.serveDNS(newServer(k.answerOutside, false, &k.work), k.outside)
	}
	close(k.begun)
}

func (k *Keeper) serveDNS(s *server, at Sockets) {
	k.loops.Go(func() { s.servePackets(k.ctx, at.DNS.(*net.UDPConn)) })
	k.loops.Go(func() { s.serveStreams(k.ctx, at.DNSStream) })
}

// Serve serves the network of an instance until done is closed. The sockets stay the caller's to close.
// The id names the network in every ten, and is fit for a file's name. Serve does not wait.
func (k *Keeper) Serve(id string, ref api.Ref, s Sockets, done <-chan struct{}) {
	b, err := openBook(filepath.Join(k.cfg.Dir, id))
	if err != nil {
		k.cfg.Logger.Error("an instance resolves no names until it is restarted", "instance", ref, "error", err)
		return
	}
	c := &caller{keeper: k, ref: ref, book: b, open: make(chan struct{}, maxCalls)}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.ctx.Err() != nil {
		return
	}
	k.served[id] = s
	k.addNotes(ref)
	k.watchers.Go(func() {
		select {
		case <-done:
			k.forget(id, c)
		case <-k.ctx.Done():
		}
	})
	if !closed(k.paused) {
		k.serveDNS(newServer(c.answer, true, &k.work), s)
	}
	if !closed(k.paused) && !k.handsOver {
		k.accepting.Go(func() { c.accept(s.Calls) })
	}
}

func closed(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}

// forget removes what belongs to a network that has ended.
func (k *Keeper) forget(id string, c *caller) {
	c.book.remove()
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.served, id)
	k.dropNotes(c.ref)
}

// pause returns once no socket is read any more.
func (k *Keeper) pause() {
	k.mu.Lock()
	if !closed(k.paused) {
		close(k.paused)
		for _, s := range k.served {
			s.pause()
		}
	}
	k.mu.Unlock()
	k.loops.Wait()
	k.accepting.Wait()
}

// Release stops serving; calls under way continue. It must come before the networks are left to the next
// ten, or it would take them for ended.
func (k *Keeper) Release() (err error) {
	k.pause()
	late := time.AfterFunc(answersWait, k.cancel)
	k.work.Wait()
	late.Stop()
	k.mu.Lock()
	k.cancel()
	k.mu.Unlock()
	k.watchers.Wait()
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.handsOver {
		err = k.shelve()
	}
	k.outside.close()
	return err
}
