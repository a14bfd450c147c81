package node

import (
	"cmp"
	"net"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/server/machine"
	"github.com/tenement-fleet/tenement/server/peers"
)

// describe returns this node's record for the state.
func (n *Node) describe(opts Config) api.Node {
	c := n.cfg.Cluster
	var vote *bool
	if !c.Vote { // older members can't read the field
		vote = &c.Vote
	}
	return api.Node{
		Vote: vote,
		Name: peers.NodeName(n.cfg), Region: c.Region, Zone: c.Zone, Provider: c.Provider, Labels: c.Labels,
		Capacity: machine.Capacity(n.cfg), Isolations: n.able.Levels, Lacks: n.able.Lacks, Version: opts.Version,
		PeerAddress: n.peers.PeerAddress(), GossipAddress: n.peers.GossipAddress(),
		HTTPAddress: n.httpAddress(opts.HTTPPort), SecretIDs: n.peers.Keyring.IDs(),
	}
}

// httpAddress returns where others find the HTTP port, or "" if it is local only.
func (n *Node) httpAddress(port string) string {
	if n.cfg.HTTPBind != "" && !n.cfg.Open() {
		return ""
	}
	return net.JoinHostPort(cmp.Or(n.cfg.HTTPBind, n.peers.Host), port)
}
