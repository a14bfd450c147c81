package peering

import (
	"context"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/replica"
)

// Lister describes the copies of instances' data on this node.
type Lister interface {
	// ListData returns nil if there is no such directory.
	ListData(ctx context.Context, ref api.Ref, path string) (replica.Listing, error)
}

// ListData describes one side of a comparison.
var ListData = atNode("GET /instances/{ref}/data/list", nodes, func(ctx context.Context, r request, in Named) (replica.Listing, error) {
	return r.Lister.ListData(ctx, in.Ref, in.Name)
})
