package transport

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/tenement-fleet/tenement/consensus/secret"
)

// Config is what a [Transport] is made from.
type Config struct {
	// Listener is the peer port. It is closed with the transport.
	Listener net.Listener
	// Advertise is the address at which other nodes reach the port. Default: the listener's,
	// which is enough if that is bound to a single address.
	Advertise string
	// NodeID is this node's id.
	NodeID string
	// Keyring says whom to trust. When a secret is removed from it, the connections that were
	// made under that secret end.
	Keyring *secret.Keyring
	// Handler answers peer HTTP. [PeerID] tells it who asks.
	Handler http.Handler
	// JoinHandler answers new nodes, which have a join token but no certificate yet; see
	// [JoinHandler]. Nil refuses them.
	JoinHandler http.Handler
	// Allow returns why a node must not talk to this one; nil if it may. It is called for each
	// Raft stream and each HTTP request. Default: all nodes with a certificate may.
	Allow func(nodeID string) error
	// AddressesOf returns where a node's peer port may be, the likeliest first. The address where
	// the node was last met is tried before these; see [Transport.Met].
	AddressesOf func(nodeID string) []string
	// AddressOf returns one more address of a node, if it knows one.
	//
	// Deprecated: use AddressesOf.
	AddressOf func(nodeID string) (string, bool)

	// DialTimeout bounds making a connection, the handshake included. Default 5 s.
	DialTimeout time.Duration
	// HandshakeTimeout bounds the handshake of an accepted connection. Default 5 s.
	HandshakeTimeout time.Duration
	// MaxUnproven bounds the accepted connections whose peer has not proven its identity; one
	// more ends the oldest. Default 256.
	MaxUnproven int
	// RaftTimeout bounds each of Raft's messages. Default 5 s.
	RaftTimeout time.Duration
	// NoLane leaves all requests to net/http; see package lane.
	NoLane bool

	Logger     *slog.Logger          // default: discards
	Now        func() time.Time      // default: time.Now
	Registerer prometheus.Registerer // default: no metrics
}

func (c *Config) setDefaults() {
	setDefault(&c.DialTimeout, 5*time.Second)
	setDefault(&c.HandshakeTimeout, 5*time.Second)
	setDefault(&c.RaftTimeout, 5*time.Second)
	setDefault(&c.MaxUnproven, 256)
	if c.Advertise == "" && c.Listener != nil {
		c.Advertise = c.Listener.Addr().String()
	}
	if c.Allow == nil {
		c.Allow = func(string) error { return nil }
	}
	if c.AddressesOf == nil {
		c.AddressesOf = func(string) []string { return nil }
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Now == nil {
		c.Now = time.Now
	}
}

func setDefault[T comparable](p *T, v T) {
	var zero T
	if *p == zero {
		*p = v
	}
}

func (c *Config) validate() error {
	switch {
	case c.Listener == nil:
		return errors.New("check transport config: Listener is nil")
	case c.Keyring == nil:
		return errors.New("check transport config: Keyring is nil")
	case c.Handler == nil:
		return errors.New("check transport config: Handler is nil")
	case c.MaxUnproven < 0:
		return fmt.Errorf("check transport config: MaxUnproven: got %d, want 1 or more", c.MaxUnproven)
	}
	if err := secret.CheckNodeID(c.NodeID); err != nil {
		return fmt.Errorf("check transport config: NodeID: %w", err)
	}
	return nil
}
