package api

import "time"

// Records answers GET /api/history.
type Records struct {
	Records []Record `json:"records"` // the newest that match, oldest first
	// Silent names the servers that have not answered. What only they know is missing.
	Silent []string `json:"silent,omitempty"`
}

// Record is one thing that happened, and why. It holds no values of variables.
type Record struct {
	At time.Time `json:"at"`
	// Kind is one word, such as "started", "crashed", "moved", "woken" or "changed".
	Kind string `json:"kind"`
	// Service, ID, Route and Node say what it is about, as far as they apply. Node is a name.
	Service string `json:"service,omitempty"`
	ID      string `json:"id,omitempty"`
	Route   string `json:"route,omitempty"`
	Node    string `json:"node,omitempty"`
	// Actor is who asked for it. It is empty for what the cluster did by itself.
	Actor string `json:"actor,omitempty"`
	Text  string `json:"text,omitempty"`
}

// HeaderSilent names, in the answer of GET /api/debug, each server that has not answered.
const HeaderSilent = "X-Tenement-Silent"

// How many records an answer has, unless the query says otherwise, and at most.
const (
	DefaultRecordLimit = 200
	MaxRecordLimit     = 10_000
)

// RecordQuery selects records. Zero fields don't restrict.
type RecordQuery struct {
	Service string `json:"service,omitempty"`
	ID      string `json:"id,omitempty"`
	Route   string `json:"route,omitempty"`
	// Node is the name of a server. It also selects the moves away from that server.
	Node string `json:"node,omitempty"`
	// Since is the time of the first record that may match. Until is the first time that does not.
	Since time.Time `json:"since,omitzero"`
	Until time.Time `json:"until,omitzero"`
	// Brief leaves out the routine: starts, wakes, sleeps and new instances.
	Brief bool `json:"brief,omitempty"`
	// Limit keeps the newest that many records; 0 means DefaultRecordLimit.
	Limit int `json:"limit,omitempty"`
}
