package node

import (
	"context"
	"net"
	"net/netip"
	"strconv"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/proxy"
	"github.com/tenement-fleet/tenement/proxy/route"
	"github.com/tenement-fleet/tenement/runtime/network"
	"github.com/tenement-fleet/tenement/server/names"
)

// openNames comes after the networks, so that it is released before them.
func (n *Node) openNames(ctx context.Context, opts Config) (err error) {
	outside := names.Outside{
		Bind: n.cfg.Bind, Port: n.cfg.DNSPort, Servers: n.serverAddresses, HTTPSPort: n.cfg.TLSPort,
		Instances: func(service string) int { return n.consensus.View().InstanceCount(service) },
	}
	if n.httpAddress(opts.HTTPPort) != "" {
		outside.HTTPPort, _ = strconv.Atoi(opts.HTTPPort) // a listener's port
	}
	calls := context.WithoutCancel(ctx) // the proxy's Close ends them
	n.names, err = names.Open(ctx, names.Config{
		Dir: n.path("names"), Router: n.router, HTTP: opts.Calls, Shelf: opts.Streams, Tell: n.logs.Tell,
		Outside: outside, Logger: n.log, Registerer: n.registry,
		Carry: func(conn net.Conn, from api.Ref, m route.Match, port int) error {
			to := proxy.Destination{Service: m.Service.Name(), ID: m.ID, Port: port}
			if to.Host = names.Host(api.Ref{Service: to.Service, ID: to.ID}); m.Among != nil {
				to.Pick = m.Among.Pick
			}
			return n.proxy.Carry(calls, conn, from.String(), to)
		},
	})
	if err == nil {
		n.onClose(n.names.Release)
	}
	return err
}

// beginNames is the last step of Open: a call may need every other part.
func (n *Node) beginNames(context.Context, Config) error {
	n.names.Begin()
	return nil
}

func (n *Node) serveNames(in *network.Network) {
	n.names.Serve(in.ID, in.Ref, names.Sockets{DNS: in.DNS, DNSStream: in.DNSStream, Calls: in.Calls}, in.Done())
}

func (n *Node) inheritNames(in *network.Network) bool {
	s, ok := n.names.Inherited(in.ID)
	in.DNS, in.DNSStream, in.Calls = s.DNS, s.DNSStream, s.Calls
	return ok
}

// serverAddresses returns the addresses at which servers that are up take visitors. A server that is known
// by a host name is left out: answering must not wait for another resolver.
func (n *Node) serverAddresses() (all []netip.Addr) {
	for node := range n.consensus.View().Nodes() {
		if at, err := netip.ParseAddrPort(node.HTTPAddress); err == nil && node.Reachable() && !at.Addr().IsUnspecified() {
			all = append(all, at.Addr().Unmap())
		}
	}
	return all
}
