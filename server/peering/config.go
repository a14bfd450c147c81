package peering

import (
	"context"
	"io"
	"log/slog"
	"net/http"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus"
	"github.com/tenement-fleet/tenement/server/httpapi"
	"github.com/tenement-fleet/tenement/server/registry"
)

// Config holds the parts of this node that calls run on.
type Config struct {
	Node     Node
	Runtime  Runtime
	Storage  Storage
	Lister   Lister
	Metrics  Metrics
	History  History
	Store    Store
	Replicas Replicas
	Moves    Moves
	Logs     Logs
	Rollouts Rollouts
	Founder  Founder
	Provider Provider
	Tickets  Tickets
	Commands Commands
	Runs     Runs
	Meter    Meter
	Usage    Usage
	Backups  Backups

	Certificates Certificates
	Ports        Ports // may be nil
	// Proxy gets the visitors' requests that other nodes pass on; see [proxy.Proxy.ServePeer].
	Proxy  http.Handler
	Logger *slog.Logger
}

// Node is this node as a member of the cluster.
type Node interface {
	Leader
	// Knows reports whether this node has heard that another one belongs to the cluster.
	Knows(node string) bool
	Ping() Pong
	Join(ctx context.Context, from string, req JoinRequest) (JoinAnswer, error)
	// Leave records that a node stops and is expected back.
	Leave(ctx context.Context, node string) error
	// Shutdown records that a node's machine shuts down; see [ShutdownRequest].
	Shutdown(node string, req ShutdownRequest) (busy bool, err error)
	// Authorize decides, on the leader, whether a node may act for an actor.
	Authorize(from string, actor consensus.Actor) error
	// RemoveMember takes a node out of the cluster, and tells that node.
	RemoveMember(ctx context.Context, id string, force bool) error
	// LeaseEnded reports, on the leader, whether a node's lease has certainly ended.
	LeaseEnded(ctx context.Context, node string) (bool, error)
	// Removed ends this node, unless it knows that from is not the leader.
	Removed(from string) error
}

// Leader is the part of Node that [consensus.Node] implements.
type Leader interface {
	ApplyForwarded(ctx context.Context, from string, batch []consensus.Forwarded) []consensus.ForwardResult
	VerifiedIndex(ctx context.Context) (uint64, error)
	GrantLease(ctx context.Context, node string) error
	Promote(ctx context.Context, id string) error
	RestoreSnapshot(ctx context.Context, r io.Reader, force bool) error
}

// Runtime is this node's instances.
type Runtime interface {
	httpapi.Instances
	// SendData writes an instance's data directory as a tar archive, for the instance's new node.
	SendData(ctx context.Context, ref api.Ref, to string, w io.Writer) error
}

// Commands runs commands in this node's instances; see [api.ExecFunc].
type Commands interface {
	Exec(ctx context.Context, ref api.Ref, req api.ExecRequest, streams api.ExecStreams) (int, error)
}

// Meter has the figures of this node's instances with an id; "" is all.
type Meter interface {
	Activity(ctx context.Context, id string) []httpapi.Activity
}

// Storage is this node's disk.
type Storage interface {
	httpapi.Disk
	// OfferData makes the directory at path this node's copy of an instance's data.
	OfferData(ctx context.Context, ref api.Ref, path string) error
}

// Logs is the output of this node's instances.
type Logs httpapi.Logs

// Founder answers servers that look for a cluster.
type Founder interface {
	Status() Status
	Promise(PromiseRequest) (Status, error)
	// Met records the address that a server gives for itself.
	Met(node, address string)
}

// Provider is this node's packages of the Terraform provider.
type Provider interface {
	Stock() []registry.Stocked
	OpenStock(file string) (io.ReadSeekCloser, error)
}
