package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/tenement-fleet/tenement/api"
)

// ImageRegistries lists the registries of images that have settings, by host and without passwords.
func (c *Client) ImageRegistries(ctx context.Context) ([]*api.ImageRegistry, error) {
	return list[api.ImageRegistry](ctx, c, read("/api/image-registries"))
}

func imageRegistryPath(host string) string { return "/api/image-registries/" + url.PathEscape(host) }

// ImageRegistry returns one registry without its password.
func (c *Client) ImageRegistry(ctx context.Context, host string) (*api.ImageRegistry, error) {
	return get[api.ImageRegistry](ctx, c, imageRegistryPath(host))
}

// PutImageRegistry creates or replaces the settings of a registry. A put of what is stored already
// succeeds whatever ifMatch says, so it can be repeated.
func (c *Client) PutImageRegistry(ctx context.Context, r *api.ImageRegistry, ifMatch *uint64) (*api.ImageRegistry, error) {
	return call[api.ImageRegistry](ctx, c, request{method: http.MethodPut, path: imageRegistryPath(r.Host), body: r, ifMatch: ifMatch, again: true})
}

// DeleteImageRegistry removes the login and the settings of a registry.
func (c *Client) DeleteImageRegistry(ctx context.Context, host string, ifMatch *uint64) error {
	return c.remove(ctx, imageRegistryPath(host), nil, ifMatch)
}
