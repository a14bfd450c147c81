package client

import (
	"context"

	"github.com/tenement-fleet/tenement/api"
)

// Usage returns what servers and instances use now.
func (c *Client) Usage(ctx context.Context) (*api.Usage, error) {
	return get[api.Usage](ctx, c, "/api/usage")
}

// Series returns the last hours of what the query names.
func (c *Client) Series(ctx context.Context, q api.SeriesQuery) (*api.Series, error) {
	return call[api.Series](ctx, c, read("/api/usage/series", "service", q.Service, "id", q.ID, "node", q.Node))
}
