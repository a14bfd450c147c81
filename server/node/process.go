package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/within"
	"github.com/tenement-fleet/tenement/server/certificates"
	"github.com/tenement-fleet/tenement/server/config"
	"github.com/tenement-fleet/tenement/server/machine"
)

// This file holds most of the methods that package server calls.

// Proxy answers visitors and the API, by host name, and the calls of programs.
func (n *Node) Proxy() http.Handler {
	return n.proxy.WithCalls(n.proxy.Logged(n.certificates.Handler(n.proxy)), n.names.Reach)
}

// API answers the HTTP API whatever the host.
func (n *Node) API() http.Handler { return n.api }

// Certificates returns the certificates of the TLS port.
func (n *Node) Certificates() *certificates.Keeper { return n.certificates }

// PeerPorts returns the ports that need the cluster's secret.
func (n *Node) PeerPorts() (out []string) {
	for _, address := range []string{n.peers.GossipAddress(), n.peers.PeerAddress()} {
		_, port, _ := net.SplitHostPort(address) // a listener's address is well formed
		out = append(out, port)
	}
	return out
}

// errRemoved ends a node that was taken out of its cluster.
var errRemoved = errors.New("this server has been removed from its cluster and has stopped its programs")

// Done is closed when this node can't go on, and Err says why: it has been removed, or another
// server has its identity.
func (n *Node) Done() <-chan struct{} { return n.life.Done() }

// Err is nil until Done is closed.
func (n *Node) Err() error {
	err := context.Cause(n.life)
	if errors.Is(err, errRemoved) {
		return fmt.Errorf("%w: to let it join again as a new one, move raft, node.json and secret out of %s", err, config.Internal(n.cfg.DataDir))
	}
	return err
}

// EndStreams ends the streams and blocking queries of the API.
func (n *Node) EndStreams() { n.api.Close() }

// AwaitWakes returns once no request waits for a program to start.
func (n *Node) AwaitWakes(ctx context.Context) error { return n.proxy.AwaitWakes(ctx) }

// HandOver tells the node that a successor is about to take over.
func (n *Node) HandOver() {
	n.proxy.RefusePeerWakes()
	n.names.HandOver()
	n.tcp.handOver()
}

// InFlight returns how many requests for an instance are under way here.
func (n *Node) InFlight(ref api.Ref) int { return n.router.InFlight(ref) }

// Instances returns every instance of the cluster.
func (n *Node) Instances() (refs []api.Ref) {
	for in := range n.consensus.View().Instances("") {
		refs = append(refs, in.Ref())
	}
	return refs
}

// DrainPeers waits for the requests from and to other nodes that are under way.
func (n *Node) DrainPeers(ctx context.Context) error { return n.peers.Port.Drain(ctx) }

// stopLimit is how long the programs may take to end.
const stopLimit = 30 * time.Second

// StopPrograms stops all programs and replicates their last writes. It kills them once hurry is closed.
func (n *Node) StopPrograms(ctx context.Context, hurry <-chan struct{}) error {
	err := within.Limit(ctx, stopLimit, func(ctx context.Context) error {
		patient, cancel := context.WithCancel(ctx)
		defer cancel()
		stop := make(chan struct{})
		defer close(stop)
		go func() {
			select {
			case <-hurry: // may be nil
				cancel()
			case <-stop:
			}
		}()
		err := n.agent.StopAll(patient)
		if patient.Err() == nil || ctx.Err() != nil {
			return err
		}
		n.log.Warn("the programs are killed")
		return n.agent.KillAll(ctx)
	})
	n.sendLastReplicas(ctx, hurry)
	err = errors.Join(err, n.storage.Unmount())
	if n.cfg.CloseMetadata {
		machine.OpenMetadata(n.log)
	}
	return err
}
