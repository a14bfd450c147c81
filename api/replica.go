package api

import (
	"cmp"
	"fmt"
	"time"
)

const (
	// MaxStorageReplicas is the most servers that keep a replica of one instance.
	MaxStorageReplicas = 4
	// DefaultReplicateEvery is the time between two pictures of an instance that is awake.
	DefaultReplicateEvery = Duration(5 * time.Minute)
)

// Replica says which other servers keep a picture of an instance's data.
type Replica struct {
	Service string `json:"service"`
	ID      string `json:"id"`
	// Picture is the digest of the picture's manifest. It is empty after the data were replaced.
	Picture string `json:"picture,omitempty"`
	// TakenAt is the moment that the picture shows. It stays while the data don't change.
	TakenAt time.Time `json:"taken_at,omitzero"`
	// Nodes are the ids of the servers that keep the picture.
	Nodes []string `json:"nodes,omitempty"`
	// Overdue says that the instance's server has failed to send a newer picture in time.
	Overdue bool `json:"overdue,omitempty"`
	// Revision is the state's index of the last change, except to Overdue.
	Revision uint64 `json:"revision,omitempty"`
	// Failover is the last start of the instance from a replica, or empty after its data were lost.
	Failover *Failover `json:"failover,omitempty"`
}

// Ref returns the name of the instance.
func (r *Replica) Ref() Ref { return Ref{Service: r.Service, ID: r.ID} }

// Failover says that an instance went on from a replica or empty, because its data were lost.
type Failover struct {
	At      time.Time `json:"at"`
	From    string    `json:"from"`              // name of the server that had the data; empty after its removal
	Node    string    `json:"node,omitempty"`    // id of that server
	TakenAt time.Time `json:"taken_at,omitzero"` // of the replica; zero after an empty start
	// Overdue is [Replica.Overdue] at that time.
	Overdue bool `json:"overdue,omitempty"`
}

// Empty reports whether the instance went on without a replica.
func (f *Failover) Empty() bool { return f.TakenAt.IsZero() }

// String says how old the replica was.
func (f *Failover) String() string {
	text := "lost its data on " + cmp.Or(f.From, "a removed server")
	if f.Empty() {
		return text + ", and started empty"
	}
	text += fmt.Sprintf(", and went on from a replica that was %s old", max(0, f.At.Sub(f.TakenAt)).Round(time.Second))
	if f.Overdue {
		text += " and overdue: any later writes are missing"
	}
	return text
}

// Stranded reports whether an instance sleeps or is stopped, and could not start now: its node is lost,
// or its data have not arrived.
func (i *Instance) Stranded() bool {
	s, o := i.State(), i.Observed
	return (s == StateAsleep || s == StateStopped) && o != nil && (o.Trouble == TroubleLost || i.DataAt() != i.Node && o.Reason != "")
}

// AwaitsHandover reports whether an instance has left n, which is behind and still has its data.
func (i *Instance) AwaitsHandover(n *Node) bool {
	return i.DataNode == n.ID && i.Node != n.ID && n.Reachable() && n.Behind != ""
}

// WaitsForHandover says that an instance waits for n, which is behind. The node's reason says what to do.
func WaitsForHandover(n *Node) string {
	return "waits for " + n.Name + ", which is behind and can't hand it over: " + n.Behind
}

// ReplicateEvery returns StorageReplicateEvery or its default.
func (s *Service) ReplicateEvery() Duration {
	return cmp.Or(s.StorageReplicateEvery, DefaultReplicateEvery)
}

func (s *Service) validateReplicas(c *fieldChecks) {
	const least, most = Duration(time.Second), Duration(24 * time.Hour)
	n, every := s.StorageReplicas, s.ReplicateEvery()
	check(c, 0 <= n && n <= MaxStorageReplicas, "storage_replicas", n, "0 to 4")
	check(c, n <= 0 || s.Persist(), "storage_replicas", n, "0 with storage_persist = false: there are no data to keep")
	check(c, least <= every && every <= most, "storage_replicate_every", every, durationRange{least, most})
}
