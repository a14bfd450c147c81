package client

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// binary is a body that is no JSON. Unlike a stream it can be sent again.
type binary []byte

// The time that one endpoint gets for a step of a push. Then the client asks the next one.
const (
	queryTimeout  = 30 * time.Second
	uploadTimeout = 2 * time.Minute // for at most 2 MiB
)

// The end of a push gets more time than other calls, because the servers copy the bundle to each other.
const (
	spreadTimeout = 15 * time.Second // a server needs 30 s to give up on another one
	spreadRate    = 1 << 20          // bytes a second on a slow link
)

// Bundles lists every bundle, by digest.
func (c *Client) Bundles(ctx context.Context) ([]*api.Bundle, error) {
	return list[api.Bundle](ctx, c, read("/api/bundles"))
}

// Bundle returns one bundle.
func (c *Client) Bundle(ctx context.Context, digest string) (*api.Bundle, error) {
	return get[api.Bundle](ctx, c, "/api/bundles/"+url.PathEscape(digest))
}

// MissingChunks asks which chunks the cluster lacks. It is the first step of a push.
func (c *Client) MissingChunks(ctx context.Context, q api.ChunkQuery) (*api.MissingChunks, error) {
	var out api.MissingChunks
	_, err := c.do(ctx, request{method: http.MethodPost, path: "/api/chunks/missing", body: q, again: true, tryTimeout: queryTimeout}, &out)
	if api.CodeOf(err) == api.CodeNotFound {
		return nil, api.Errorf(api.CodeConflict, "%s takes no bundles: run a newer ten there", c.Endpoint())
	}
	if err != nil {
		return nil, err
	}
	return &out, nil
}

// PutChunks sends a stream of chunks, of at most [api.MaxChunkUpload] bytes, to any server.
func (c *Client) PutChunks(ctx context.Context, stream []byte) error {
	_, err := c.do(ctx, request{method: http.MethodPost, path: "/api/chunks", body: binary(stream), again: true, tryTimeout: uploadTimeout}, nil)
	return err
}

// PutBundle ends a push. It returns once three servers, or all that are up, have the bundle on disk.
// The error has [api.CodeNotFound] if no server has one of its chunks.
func (c *Client) PutBundle(ctx context.Context, b *api.Bundle) (*api.Bundle, error) {
	if _, bounded := ctx.Deadline(); !bounded {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.cfg.Timeout+spreadTimeout+time.Duration(b.Size/spreadRate)*time.Second)
		defer cancel()
	}
	var out api.Bundle
	r := request{method: http.MethodPut, path: "/api/bundles/" + url.PathEscape(b.Digest), body: b, again: true, slow: true}
	if _, err := c.do(ctx, r, &out); err != nil {
		return nil, err
	}
	return &out, nil
}

// CleanBundles runs the cleanup now, on every server that is up. The servers also run it by themselves.
func (c *Client) CleanBundles(ctx context.Context) (out []api.StoreUsage, err error) {
	_, err = c.do(ctx, request{method: http.MethodPost, path: "/api/bundles/gc", again: true, slow: true}, &out)
	return out, err
}
