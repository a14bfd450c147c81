package client

import (
	"context"
	"net/http"

	"github.com/tenement-fleet/tenement/api"
)

// CreateTicket returns a ticket that signs one browser in to the dashboard as this client.
func (c *Client) CreateTicket(ctx context.Context) (*api.SessionTicket, error) {
	return call[api.SessionTicket](ctx, c, request{method: http.MethodPost, path: "/api/session/ticket", again: true})
}
