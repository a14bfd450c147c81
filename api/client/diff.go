package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/tenement-fleet/tenement/api"
)

// DiffData compares an instance's present data with its leftover at a path of a node.
func (c *Client) DiffData(ctx context.Context, ref api.Ref, node, path string) ([]*api.DataDifference, error) {
	query := url.Values{"node": {node}, "path": {path}}
	return list[api.DataDifference](ctx, c, request{method: http.MethodGet, path: instancePath(ref, "/diff"), query: query, again: true, slow: true})
}
