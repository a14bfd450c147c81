package client

import (
	"context"
	"net/http"

	"github.com/tenement-fleet/tenement/api"
)

// MoveInstance moves an instance to another node, and returns once it has arrived with its data.
func (c *Client) MoveInstance(ctx context.Context, ref api.Ref, m api.Move) (*api.Instance, error) {
	return call[api.Instance](ctx, c, request{method: http.MethodPost, path: instancePath(ref, "/migrate"), body: m, slow: true})
}
