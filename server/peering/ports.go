package peering

import (
	"context"

	"github.com/tenement-fleet/tenement/api"
)

// Ports are the ports on which this node listens for services.
type Ports interface {
	PortProblems() []api.Health
}

// PortProblems returns the ports of services that a node can't open.
var PortProblems = everywhere("POST /ports/problems", nodes, func(_ context.Context, r request, _ Empty) ([]api.Health, error) {
	if r.Ports == nil {
		return nil, nil
	}
	return r.Ports.PortProblems(), nil
})
