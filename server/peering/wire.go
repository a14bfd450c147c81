package peering

import (
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// Status describes a server to one that wants to join or found a cluster.
type Status struct {
	NodeID string `json:"node_id"`
	Name   string `json:"name"`
	// ClusterID is empty while the server belongs to no cluster.
	ClusterID string `json:"cluster_id,omitempty"`
	// Expect is this server's --bootstrap-expect.
	Expect int `json:"expect,omitempty"`
	// Promised is the id of the server that this one lets found the cluster.
	Promised string `json:"promised,omitempty"`
	Version  string `json:"version,omitempty"`
	// Run differs in each process. The same NodeID with another Run means a copied data directory.
	Run string `json:"run,omitempty"`
	// Met holds the last known addresses of other servers, so that one server leads to all.
	Met []string `json:"met,omitempty"`
}

// JoinRequest asks to be made a member. Older members also announce a new address with it.
type JoinRequest struct {
	Node api.Node `json:"node"`
	// ClusterID names the node's present cluster, if it has one.
	ClusterID string `json:"cluster_id,omitempty"`
	// Moves says that the node has been a member. The leader refuses it if it was removed meanwhile.
	Moves bool `json:"moves,omitempty"`
	// Run is that of the node's [Status].
	Run string `json:"run,omitempty"`
}

// JoinAnswer is what a new member needs to know.
type JoinAnswer struct {
	ClusterID string     `json:"cluster_id"`
	Nodes     []api.Node `json:"nodes"` // every node that the cluster has
}

// PromiseRequest asks a server without a cluster to let the candidate found one.
type PromiseRequest struct {
	Candidate string `json:"candidate"` // its node id
	Expect    int    `json:"expect"`
}

// Pong answers a probe.
type Pong struct {
	NodeID string `json:"node_id"`
	Term   uint64 `json:"term"`  // Raft's, as the node knows it
	Index  uint64 `json:"index"` // of the state, as applied
	Leader string `json:"leader,omitempty"`
	// Leaving is set once the node has said that it stops and comes back.
	Leaving bool `json:"leaving,omitempty"`
	// DiskFull is set while the node has no room for changes.
	DiskFull bool `json:"disk_full,omitempty"`
	// Time is what the node's clock said.
	Time time.Time `json:"time,omitzero"`
	// Padding echoes the probe's padding.
	Padding string `json:"padding,omitempty"`
}

// ShutdownRequest tells the leader that the caller's machine shuts down. The answer is true while the
// leader is still moving instances; the caller then asks again.
type ShutdownRequest struct {
	// Over is set when nothing runs on the node any more.
	Over bool `json:"over,omitempty"`
}

// ActivityQuery chooses instances by their id; "" is all.
type ActivityQuery struct {
	ID string `json:"id,omitempty"`
}

// Empty is an input or an answer without content.
type Empty struct{}
