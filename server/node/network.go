package node

import (
	"context"
	"net"
	"net/netip"
	"strconv"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/network"
)

// openNetworks opens the manager of private networks. Simulated programs get none.
func (n *Node) openNetworks(context.Context, Config) error {
	if !n.able.Networks {
		return nil
	}
	n.networks = network.New(network.Config{
		File: n.path("network"), Addresses: n.cfg.PrivateRange(), Servers: n.serverPorts, Logger: n.log,
		Serve: n.serveNames, Inherit: n.inheritNames,
	})
	n.onClose(func() error { return n.networks.Release(n.adopted) })
	return nil
}

// prepareNetworks has spare networks made before the first wake needs one. All running programs are adopted.
func (n *Node) prepareNetworks(context.Context, Config) error {
	n.adopted = true
	if n.networks == nil || network.Permitted() != nil {
		return nil
	}
	for s := range n.consensus.View().Services() {
		if s.Network == api.NetworkPrivate {
			if err := n.networks.Prepare(); err != nil {
				n.log.Error("instances with a private network can't start here", "error", err)
			}
			break
		}
	}
	return nil
}

// serverPorts returns the peer and gossip ports of the other servers, at each address that they are known by.
func (n *Node) serverPorts(ctx context.Context) (all []netip.AddrPort) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	for other := range n.consensus.View().Nodes() {
		if other.ID == n.consensus.ID() {
			continue
		}
		var hosts []netip.Addr
		for _, address := range []string{other.PeerAddress, other.GossipAddress, other.HTTPAddress} {
			if host, _, err := net.SplitHostPort(address); err == nil {
				found, _ := net.DefaultResolver.LookupNetIP(ctx, "ip4", host) // a number as a rule; the next check asks again
				hosts = append(hosts, found...)
			}
		}
		for _, address := range []string{other.PeerAddress, other.GossipAddress} {
			_, text, _ := net.SplitHostPort(address)
			if port, err := strconv.ParseUint(text, 10, 16); err == nil {
				for _, host := range hosts {
					all = append(all, netip.AddrPortFrom(host.Unmap(), uint16(port)))
				}
			}
		}
	}
	return all
}
