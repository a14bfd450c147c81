package node

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/internal/within"
	"github.com/tenement-fleet/tenement/proxy/listen"
	"github.com/tenement-fleet/tenement/proxy/stream"
	"github.com/tenement-fleet/tenement/server/peering"
	"github.com/tenement-fleet/tenement/server/peers"
)

const (
	// downGrace is how long another server may be down before the TCP connections with it are reset. An
	// upgrade may look like that for a moment.
	downGrace = 15 * time.Second
	// settleWait is how long a hand-over waits for accepted connections to say where they go.
	settleWait = 250 * time.Millisecond
)

// tcp is the node's part in TCP connections.
type tcp struct {
	streams *stream.Set
	ports   atomic.Pointer[listen.Ports] // other nodes may ask before it is set
	nodes   chan struct{}                // a node has changed
}

// openTCP prepares the ports of services. The pump opens them.
func (n *Node) openTCP(_ context.Context, opts Config) error {
	if err := n.registry.Register(opts.Streams); err != nil {
		return fmt.Errorf("register metrics of TCP connections: %w", err)
	}
	n.tcp.streams, n.tcp.nodes = opts.Streams, make(chan struct{}, 1)
	n.tcp.ports.Store(listen.New(listen.Config{ //nolint:contextcheck // the ports outlive the start
		Host: cmp.Or(n.cfg.HTTPBind, n.cfg.Bind), Proxy: n.proxy, Router: n.router, Streams: opts.Streams,
		Certificate: n.certificates.Named, Fallback: n.web.For, Logger: n.log,
	}))
	n.pump.follower = &n.tcp
	return nil
}

// serveTCP lets the connections of the process count here, and accepts new ones.
func (n *Node) serveTCP(ctx context.Context, _ Config) error {
	n.proxy.ServeStreams()
	n.tcp.ports.Load().Serve()
	run, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var watching sync.WaitGroup
	watching.Go(func() { n.cutLostStreams(run) })
	n.onClose(func() error { cancel(); watching.Wait(); return nil })
	return nil
}

// reset implements follower.
func (t *tcp) reset(v *state.View) {
	t.ports.Load().Reset(v.Services())
	t.apply(api.Event{Type: api.EventNodeUpdated})
}

// apply implements follower.
func (t *tcp) apply(e api.Event) {
	switch e.Type {
	case api.EventServiceUpdated:
		t.ports.Load().Put(e.Key, e.Service.Listen)
	case api.EventServiceDeleted:
		t.ports.Load().Put(e.Key, 0)
	case api.EventNodeUpdated, api.EventNodeDeleted:
		select {
		case t.nodes <- struct{}{}:
		default:
		}
	}
}

// handOver leaves the ports to the next node.
func (t *tcp) handOver() {
	t.ports.Load().Stop(true)
	_ = within.Limit(context.Background(), settleWait, t.ports.Load().AwaitSettled) // the slow ones can't wake an instance then
}

func (t *tcp) close() {
	if ports := t.ports.Load(); ports != nil {
		ports.Close()
	}
}

// ClosePorts closes the ports of services. Their connections go on.
func (n *Node) ClosePorts() { n.tcp.ports.Load().Stop(false) }

// cutLostStreams resets the TCP connections with servers that are gone, until ctx ends. The kernel would
// take a quarter of an hour for one with bytes on their way. A removed secret ends all connections between
// servers, as it does at the peer port.
func (n *Node) cutLostStreams(ctx context.Context) {
	var again <-chan time.Time
	for trusted := n.peers.Keyring.IDs(); ; {
		changed, now := n.peers.Keyring.Changed(), n.peers.Keyring.IDs()
		removed := slices.ContainsFunc(trusted, func(id string) bool { return !slices.Contains(now, id) })
		view := n.consensus.View()
		trusted, again = now, nil
		n.tcp.streams.Cut(func(info stream.Info) bool {
			id := cmp.Or(info.Node, info.Client.Node)
			if id == "" {
				return false
			}
			other, member := view.Node(id)
			if member && !other.Reachable() && again == nil {
				again = time.After(time.Second)
			}
			return removed || !member || !other.Reachable() && n.now().Sub(other.StatusSince) >= downGrace
		})
		select {
		case <-changed:
		case <-n.tcp.nodes:
		case <-again:
		case <-ctx.Done():
			return
		}
	}
}

// servicePorts implements peering.Ports.
type servicePorts struct{ *Node }

// PortProblems returns the ports of services that are not open here.
func (n servicePorts) PortProblems() []api.Health {
	if ports := n.tcp.ports.Load(); ports != nil {
		return ports.Problems(peers.NodeName(n.cfg))
	}
	return nil
}

// clusterPortProblems is [servicePorts.PortProblems] of all servers that answer in time.
func (n *Node) clusterPortProblems(ctx context.Context) []api.Health {
	if ports := n.tcp.ports.Load(); ports == nil || !ports.Any() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, statusWait)
	defer cancel()
	all := servicePorts{n}.PortProblems()
	for _, answer := range peering.PortProblems.Gather(ctx, n.calls, peering.Empty{}) {
		all = append(all, answer...)
	}
	slices.SortFunc(all, func(a, b api.Health) int {
		return cmp.Or(cmp.Compare(a.About, b.About), cmp.Compare(a.Reason, b.Reason))
	})
	return all
}

// ownPorts returns the ports of this server that the state may not know.
func (n *Node) ownPorts() []string {
	return []string{n.httpPort, strconv.Itoa(n.cfg.TLSPort), strconv.Itoa(n.cfg.DNSPort)}
}

// checkListen refuses a listen port that a server has for itself.
func (c cluster) checkListen(s *api.Service) error {
	if s.Listen == 0 {
		return nil
	}
	taken := slices.Clone(c.ports)
	for n := range c.Node.View().Nodes() {
		for _, address := range []string{n.HTTPAddress, n.PeerAddress, n.GossipAddress} {
			_, port, _ := net.SplitHostPort(address) // "" has none
			taken = append(taken, port)
		}
	}
	if got := strconv.Itoa(s.Listen); slices.Contains(taken, got) {
		return api.FieldErrors{{Field: "listen", Got: got, Want: "a port on which ten itself does not listen"}}
	}
	return nil
}

// Drain implements agent.Gate. It closes the instance's TCP connections as they become idle.
func (g gate) Drain(ctx context.Context, ref api.Ref) error {
	if g.InFlight(ref) == 0 {
		return g.Router.Drain(ctx, ref)
	}
	ctx, cancel := context.WithCancel(ctx)
	var dismissing sync.WaitGroup
	defer dismissing.Wait()
	defer cancel()
	dismissing.Go(func() { g.streams.Dismiss(ctx, ref) })
	return g.Router.Drain(ctx, ref)
}
