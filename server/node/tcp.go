package node

import (
	"context"
	"fmt"
	"sync"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/proxy/stream"
)

// tcp is the node's part in TCP connections.
type tcp struct {
	streams *stream.Set
}

// openTCP lets the connections of the process count here.
func (n *Node) openTCP(_ context.Context, opts Config) error {
	n.tcp.streams = opts.Streams
	if err := n.registry.Register(opts.Streams); err != nil {
		return fmt.Errorf("register metrics of TCP connections: %w", err)
	}
	n.proxy.ServeStreams()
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
