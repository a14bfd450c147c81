package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tenement-fleet/tenement/consensus/leader"
	"github.com/tenement-fleet/tenement/consensus/transport"
	"github.com/tenement-fleet/tenement/server/peering"
)

// prober implements leader.Prober.
type prober struct {
	client *peering.Client
	heard  func(id string) time.Time // when the last request that a node answered was sent
	now    func() time.Time
}

// Ping probes a node. Packet loss can stall one connection for seconds, so an answer on another
// connection counts too. A leaving node still answers, but is not back.
func (p prober) Ping(ctx context.Context, id string) error {
	begin := p.now()
	pong, err := p.client.Ping(ctx, id)
	switch {
	case err == nil && pong.Leaving:
		return leader.ErrLeaving
	case err == nil:
		return nil
	case errors.Is(err, transport.ErrRefused):
		return fmt.Errorf("%w: %w", leader.ErrRefused, err)
	case !p.heard(id).Before(begin):
		return nil
	case errors.Is(err, transport.ErrCertificate):
		return fmt.Errorf("%w: %w", leader.ErrStranger, err)
	default:
		return err
	}
}

// checkFollows returns why a node that answers takes no changes from this leader. It returns nil for a
// node that follows, and for one that does not answer.
func (n *Node) checkFollows(ctx context.Context, id string) error {
	if pong, err := n.peers.Client.Ping(ctx, id); err == nil && pong.DiskFull {
		return errors.New(noRoom)
	}
	carry, cancel := context.WithTimeout(ctx, largePingWait)
	defer cancel()
	if err := n.peers.Writes.PingLarge(carry, id); errors.Is(err, transport.ErrTimeout) {
		if _, err := n.peers.Client.Ping(ctx, id); err != nil {
			return nil
		}
		return errors.New("small messages pass between it and the leader, large ones don't: the MTU of its link, or of a VPN on the way, " +
			"is smaller than the servers think: lower it on their interfaces")
	}
	if since := n.consensus.StuckSince(id); !since.IsZero() && n.now().Sub(since) > stuckWait {
		return fmt.Errorf("it answers, but has taken no change since %s: its log says why", since.UTC().Format(time.RFC3339))
	}
	return nil
}

// noRoom is the reason for a node with a full disk. It names no size, so that it does not keep
// changing.
const noRoom = "its disk is full: free some space of its data directory; until then it is given nothing new"

const (
	largePingWait = 2 * time.Second
	stuckWait     = 10 * time.Second
)
