package client

import (
	"context"
	"net/http"

	"github.com/tenement-fleet/tenement/api"
)

// TLSStatus returns the certificates of the server that answers, and those that are missing.
func (c *Client) TLSStatus(ctx context.Context) (*api.TLSStatus, error) {
	return get[api.TLSStatus](ctx, c, "/api/tls/status")
}

// ACME returns where the cluster orders certificates, without the secrets, or [api.CodeNotFound].
func (c *Client) ACME(ctx context.Context) (*api.ACME, error) {
	return get[api.ACME](ctx, c, "/api/tls/acme")
}

// PutACME sets where the cluster orders certificates. A put of what is stored already succeeds
// whatever ifMatch says, so it can be repeated.
func (c *Client) PutACME(ctx context.Context, a *api.ACME, ifMatch *uint64) (*api.ACME, error) {
	return call[api.ACME](ctx, c, request{method: http.MethodPut, path: "/api/tls/acme", body: a, ifMatch: ifMatch, again: true})
}

// DeleteACME ends orders and renewals. The certificates serve until they end.
func (c *Client) DeleteACME(ctx context.Context, ifMatch *uint64) error {
	return c.remove(ctx, "/api/tls/acme", nil, ifMatch)
}

// RenewCertificate has a host's certificate ordered as soon as the authority's limits allow.
func (c *Client) RenewCertificate(ctx context.Context, host string) (*api.TLSOrder, error) {
	return call[api.TLSOrder](ctx, c, request{method: http.MethodPost, path: "/api/tls/renew", body: api.RenewRequest{Host: host}})
}
