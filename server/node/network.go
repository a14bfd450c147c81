package node

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync"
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
func (n *Node) serverPorts(ctx context.Context) []netip.AddrPort {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	others := slices.DeleteFunc(slices.Collect(n.consensus.View().Nodes()), func(o *api.Node) bool { return o.ID == n.consensus.ID() })
	return n.hosts.ports(others, func(host string) ([]netip.Addr, error) { return net.DefaultResolver.LookupNetIP(ctx, "ip4", host) })
}

// knownHosts remembers the addresses of the other servers' hosts, so that a failed lookup opens no port.
type knownHosts struct {
	mu   sync.Mutex // not held during a lookup
	last map[string][]netip.Addr
}

// resolve returns the addresses of the servers' hosts, and forgets all other hosts.
func (k *knownHosts) resolve(servers []*api.Node, lookup func(string) ([]netip.Addr, error)) map[string][]netip.Addr {
	found := map[string][]netip.Addr{}
	for _, s := range servers {
		for _, address := range []string{s.PeerAddress, s.GossipAddress, s.HTTPAddress} {
			if host, _, err := net.SplitHostPort(address); err == nil && found[host] == nil {
				found[host], _ = lookup(host) // a number as a rule; the next check asks again
			}
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	for host, addresses := range found {
		if len(addresses) == 0 {
			found[host] = k.last[host]
		}
	}
	k.last = found
	return found
}

func (k *knownHosts) ports(servers []*api.Node, lookup func(string) ([]netip.Addr, error)) (all []netip.AddrPort) {
	found := k.resolve(servers, lookup)
	for _, other := range servers {
		var hosts []netip.Addr
		for _, address := range []string{other.PeerAddress, other.GossipAddress, other.HTTPAddress} {
			if host, _, err := net.SplitHostPort(address); err == nil {
				hosts = append(hosts, found[host]...)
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
