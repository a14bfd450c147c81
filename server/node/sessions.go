package node

import (
	"cmp"
	"context"
	"net"
	"strconv"
	"time"

	"github.com/tenement-fleet/tenement/internal/localhost"
	"github.com/tenement-fleet/tenement/server/httpapi"
	"github.com/tenement-fleet/tenement/server/peering"
)

// ticketWait bounds the call to the node that made a ticket.
const ticketWait = 5 * time.Second

// sessions returns what signing in to the dashboard needs. None of it needs a leader.
func (n *Node) sessions() httpapi.Sessions {
	return httpapi.Sessions{
		Keys:    func() [][32]byte { return n.peers.Keyring.Derive("sessions") },
		Cluster: n.consensus.ClusterID, Shared: n.router.Shares, Origin: n.origin,
		SpendAt: func(ctx context.Context, node, ticket string) (bool, error) {
			ctx, cancel := context.WithTimeout(ctx, ticketWait)
			defer cancel()
			return peering.SpendTicket.At(ctx, n.calls, node, peering.TicketQuery{ID: ticket})
		},
	}
}

// origin returns where a browser on this machine signs in.
func (n *Node) origin() string {
	secure := func(host string) string {
		if n.cfg.TLSPort == 443 && net.ParseIP(host) == nil {
			return "https://" + host
		}
		return "https://" + net.JoinHostPort(host, strconv.Itoa(n.cfg.TLSPort))
	}
	host := cmp.Or(n.cfg.HTTPBind, n.cfg.Bind)
	ip := net.ParseIP(host)
	switch {
	case n.cfg.TLS.Enabled:
		return secure(n.cfg.Domain)
	case host == "", host == "localhost", ip.IsUnspecified():
		host = n.printedOr("127.0.0.1")
	case host == "127.0.0.1", ip.Equal(net.IPv6loopback):
		host = n.printedOr(host)
	case !ip.IsLoopback() && n.cfg.TLSPort != 0:
		return secure(host)
	}
	return "http://" + net.JoinHostPort(host, n.httpPort)
}

// printedOr prefers the host that the server prints at its start to a loopback address, since a session
// holds for one host. That host must mean this machine, and have no pages of programs.
func (n *Node) printedOr(address string) string {
	if host := n.cfg.Host(); localhost.Name(host) && !n.router.Shares(host) {
		return host
	}
	return address
}
