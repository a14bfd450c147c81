package client

import (
	"context"
	"net/http"

	"github.com/tenement-fleet/tenement/api"
)

// Replicas lists which servers keep a replica of which instance.
func (c *Client) Replicas(ctx context.Context) ([]*api.Replica, error) {
	return list[api.Replica](ctx, c, request{method: http.MethodGet, path: "/api/storage/replicas", again: true})
}
