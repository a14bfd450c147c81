package api

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// MemberRole is a node's part in the Raft cluster.
type MemberRole string

// The roles of a member.
const (
	MemberLeader   MemberRole = "leader"
	MemberVoter    MemberRole = "voter"
	MemberNonvoter MemberRole = "nonvoter" // has the whole state, but no vote
	MemberNone     MemberRole = ""         // the state has the node, Raft does not
)

// Votes reports whether a member with this role has a vote.
func (r MemberRole) Votes() bool { return r == MemberLeader || r == MemberVoter }

// Member is a node as the cluster sees it. It answers GET /api/nodes.
type Member struct {
	Node
	Role MemberRole `json:"role"`
	// Index is the state's index that the node had applied when the answering node last
	// heard from it; Lag is how far it was behind then.
	Index uint64 `json:"index,omitempty"`
	Lag   uint64 `json:"lag,omitempty"`
	// Gossip is the state of the node in the failure detector: alive, suspect, dead, left or
	// unknown. It is a hint: only Status counts.
	Gossip       string    `json:"gossip,omitempty"`
	GossipReason string    `json:"gossip_reason,omitempty"`
	GossipSince  time.Time `json:"gossip_since,omitzero"`
	// ClockFault says by how much the node's clock differs from the others'; empty while it is right.
	// It is for people: nothing depends on it.
	ClockFault string `json:"clock_fault,omitempty"`
	Instances  int    `json:"instances"` // placed on it
}

// ClusterStatus answers GET /api/cluster.
type ClusterStatus struct {
	ID     string `json:"id"`
	Node   string `json:"node"`             // the id of the node that answers
	Leader string `json:"leader,omitempty"` // the leader's id; empty while there is none
	Index  uint64 `json:"index"`            // the last that the answering node has applied
	// Stale says that the answering node has lost the leader: its answer may be old.
	Stale bool `json:"stale,omitempty"`
	// AsOf is when a stale node last heard of a change; absent if it has known no leader since it
	// started.
	AsOf    time.Time `json:"as_of,omitzero"`
	Members []Member  `json:"members"`
	// StoreProblems lists the servers without room for a push, and the bundles that lack copies.
	StoreProblems []Health `json:"store_problems,omitempty"`
}

// NodeRequest is the body of PUT /api/nodes/{node}: what users write of a node.
type NodeRequest struct {
	Eligibility Eligibility `json:"eligibility"`
}

// PlanRequest is the body of POST /api/plan, which tells where instances would go and changes
// nothing. An empty request asks about the whole cluster as it is.
type PlanRequest struct {
	Service   *Service    `json:"service,omitempty"` // as if it were put first
	Fleet     *Fleet      `json:"fleet,omitempty"`
	Instances []*Instance `json:"instances,omitempty"`
	Drain     []string    `json:"drain,omitempty"` // as if these nodes were drained
	Lose      []string    `json:"lose,omitempty"`  // as if these nodes were down past their deadline
}

// PlanResult answers POST /api/plan.
type PlanResult struct {
	Index   uint64     `json:"index"` // of the state that was planned on
	Changes []Decision `json:"changes"`
	// NoQuorum says why the nodes that remain after Lose could change nothing. No instance moves then.
	NoQuorum string `json:"no_quorum,omitempty"`
}

// Decision says where one instance goes and why, or why it goes nowhere.
type Decision struct {
	Ref  Ref    `json:"ref"`
	From string `json:"from,omitempty"` // node id
	// Node is the id of the node chosen; empty: none can take it.
	Node   string `json:"node,omitempty"`
	Reason string `json:"reason"`
	// Waits says that the instance needs the server that has its data.
	Waits bool `json:"waits,omitempty"`
	// Excluded lists what ruled out how many nodes.
	Excluded []Exclusion `json:"excluded,omitempty"`
}

// Why returns the reason together with the exclusions.
func (d *Decision) Why() string {
	if len(d.Excluded) == 0 {
		return d.Reason
	}
	return d.Reason + "; excluded by " + d.Exclusions()
}

// Exclusions lists in words what excluded how many nodes: "memory (2 nodes), down (1 node)".
func (d *Decision) Exclusions() string {
	parts := make([]string, len(d.Excluded))
	for i, e := range d.Excluded {
		nodes := "nodes"
		if e.Nodes == 1 {
			nodes = "node"
		}
		parts[i] = fmt.Sprintf("%s (%d %s)", e.Reason, e.Nodes, nodes)
	}
	return strings.Join(parts, ", ")
}

// Exclusion is one reason that ruled out nodes.
type Exclusion struct {
	Reason string `json:"reason"` // such as `zone = eu-1` or "memory"
	Nodes  int    `json:"nodes"`
}

// JoinToken lets a new server fetch the cluster's secret. The cluster stores only the SHA-256 of the
// token's own secret.
type JoinToken struct {
	ID          string    `json:"id"` // 12 hex digits
	Description string    `json:"description,omitempty"`
	SHA256      []byte    `json:"sha256,omitempty"`
	CreatedAt   time.Time `json:"created_at,omitzero"`
	ExpiresAt   time.Time `json:"expires_at,omitzero"` // zero: never
	MaxUses     int       `json:"max_uses,omitempty"`  // 0: any number
	Uses        int       `json:"uses,omitempty"`
	Revision    uint64    `json:"revision,omitempty"`
}

// Validate checks a join token; see [Service.Validate].
func (t *JoinToken) Validate() error {
	var c fieldChecks
	check(&c, validHex(t.ID, 12), "id", t.ID, "12 hex digits")
	check(&c, len(t.Description) <= 200, "description", t.Description, "at most 200 bytes")
	check(&c, len(t.SHA256) == 32, "sha256", len(t.SHA256), "32 bytes")
	check(&c, t.MaxUses >= 0, "max_uses", t.MaxUses, "0 (any number) or more")
	return c.err()
}

// Equal reports whether two join tokens are the same credential with the same limits.
func (t *JoinToken) Equal(o *JoinToken) bool {
	return t.ID == o.ID && t.Description == o.Description && slices.Equal(t.SHA256, o.SHA256) &&
		t.ExpiresAt.Equal(o.ExpiresAt) && t.MaxUses == o.MaxUses
}

// Clone returns a deep copy.
func (t *JoinToken) Clone() *JoinToken {
	c := *t
	c.SHA256 = slices.Clone(t.SHA256)
	return &c
}

// JoinTokenRequest is the body of POST /api/join-tokens.
type JoinTokenRequest struct {
	Description string   `json:"description,omitempty"`
	ExpiresIn   Duration `json:"expires_in,omitempty"` // 0: never
	MaxUses     int      `json:"max_uses,omitempty"`   // 0: any number
}

// CreatedJoinToken answers POST /api/join-tokens. No other answer has the text.
type CreatedJoinToken struct {
	JoinToken
	Text string `json:"text"` // what `ten serve --token-file` reads
}

// SecretPhase is a step in the rotation of the cluster's secret. A step begins once every node has
// confirmed the one before.
type SecretPhase string

// The phases of a rotation, in their order.
const (
	SecretInstall SecretPhase = "install" // nodes trust the new secret beside the old one
	SecretUse     SecretPhase = "use"     // and use it
	SecretRemove  SecretPhase = "remove"  // and no longer trust the old one
)

// SecretPhases lists every phase.
func SecretPhases() []SecretPhase { return []SecretPhase{SecretInstall, SecretUse, SecretRemove} }

// SecretStatus answers GET /api/secret: how far the rotation of the cluster's secret is. The ids of
// secrets are digests, which reveal nothing.
type SecretStatus struct {
	// Phase is the latest step; empty before the first rotation.
	Phase SecretPhase `json:"phase,omitempty"`
	// Secrets are the ids of the secrets that every node must have in this phase. Nodes use the first.
	Secrets   []string  `json:"secrets"`
	UpdatedAt time.Time `json:"updated_at,omitzero"`
	// Complete says that no rotation is under way: every node has confirmed the last phase, or there
	// was no rotation.
	Complete bool         `json:"complete"`
	Nodes    []SecretNode `json:"nodes"`
}

// SecretNode is how far one node is with the rotation of the cluster's secret.
type SecretNode struct {
	ID        string   `json:"id"`
	Name      string   `json:"name"`
	Secrets   []string `json:"secrets"`   // the ids of the secrets that it trusts; it uses the first
	Confirmed bool     `json:"confirmed"` // it has taken the present phase
}
