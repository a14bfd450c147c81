package api

// Move is the body of POST /api/instances/{service:id}/migrate: the instance moves to another node
// with its data.
type Move struct {
	// To is the node's id or name. If it is empty, the scheduler chooses.
	To string `json:"to,omitempty"`
}
