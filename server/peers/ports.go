package peers

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"syscall"

	"github.com/tenement-fleet/tenement/internal/listeners"
)

// listen opens the peer port or the gossip port. It falls back to a free port, unless fixed is set.
func (p *Peers) listen(ctx context.Context, what string, port int, fixed bool) (net.Listener, error) {
	var lc net.ListenConfig
	ln, err := lc.Listen(ctx, "tcp", net.JoinHostPort(p.cfg.Bind, strconv.Itoa(port)))
	if errors.Is(err, syscall.EADDRINUSE) && !fixed {
		if ln, err = lc.Listen(ctx, "tcp", net.JoinHostPort(p.cfg.Bind, "0")); err == nil {
			_, other, _ := net.SplitHostPort(ln.Addr().String())
			naming := ""
			if what == "peer" {
				naming = ", which whoever joins it has to name"
			}
			p.log.Warn(fmt.Sprintf("the %s port %d is in use by %s: this server uses %s until its next start%s; --%s-port chooses a port",
				what, port, listeners.HolderOf(port), other, naming, what))
		}
	}
	if err != nil {
		return nil, fmt.Errorf("listen for other servers: %w", listeners.Explain(err, port, what+"_port"))
	}
	return ln, nil
}

// gossipPort chooses the gossip port. Other nodes learn it before gossip starts.
func (p *Peers) gossipPort(ctx context.Context) (string, error) {
	ln, err := p.listen(ctx, "gossip", p.cfg.Cluster.GossipPort, p.cfg.Cluster.FixedGossipPort)
	if err != nil {
		return "", err
	}
	_, port, err := net.SplitHostPort(ln.Addr().String())
	return port, errors.Join(err, ln.Close())
}
