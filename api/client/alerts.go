package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/tenement-fleet/tenement/api"
)

// Alerts lists the conditions that hold, the most urgent first. It needs no leader.
func (c *Client) Alerts(ctx context.Context) ([]*api.Alert, error) {
	return list[api.Alert](ctx, c, read("/api/alerts"))
}

// Receivers lists where alerts are told, by name and without the secrets.
func (c *Client) Receivers(ctx context.Context) ([]*api.Receiver, error) {
	return list[api.Receiver](ctx, c, read("/api/alerts/receivers"))
}

func receiverPath(name string) string { return "/api/alerts/receivers/" + url.PathEscape(name) }

// Receiver returns one receiver without its secrets.
func (c *Client) Receiver(ctx context.Context, name string) (*api.Receiver, error) {
	return get[api.Receiver](ctx, c, receiverPath(name))
}

// PutReceiver creates or replaces a receiver. A put of what is stored already succeeds whatever
// ifMatch says, so it can be repeated.
func (c *Client) PutReceiver(ctx context.Context, r *api.Receiver, ifMatch *uint64) (*api.Receiver, error) {
	return call[api.Receiver](ctx, c, request{method: http.MethodPut, path: receiverPath(r.Name), body: r, ifMatch: ifMatch, again: true})
}

// DeleteReceiver removes a receiver.
func (c *Client) DeleteReceiver(ctx context.Context, name string, ifMatch *uint64) error {
	return c.remove(ctx, receiverPath(name), nil, ifMatch)
}

// TestReceiver has the server that answers send a test message. [api.CodeFailed] says why the
// receiver did not take it.
func (c *Client) TestReceiver(ctx context.Context, name string) error {
	_, err := c.do(ctx, request{method: http.MethodPost, path: receiverPath(name) + "/test", slow: true}, nil)
	return err
}
