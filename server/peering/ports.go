package peering

import (
	"context"

	"github.com/tenement-fleet/tenement/api"
)

// PortProblems returns the ports of services that a node can't open.
var PortProblems = everywhere("POST /ports/problems", nodes, func(_ context.Context, r request, _ Empty) ([]api.Health, error) {
	if r.PortProblems == nil {
		return nil, nil
	}
	return r.PortProblems(), nil
})
