package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/execws"
)

// Exec runs a command in an instance's surroundings; see [api.ExecFunc]. It may try several servers to
// connect, but it sends the command only once.
func (c *Client) Exec(ctx context.Context, ref api.Ref, req api.ExecRequest, streams api.ExecStreams) (code int, err error) {
	path := "/api/instances/" + url.PathEscape(ref.String()) + "/exec"
	return execws.Run(ctx, func(ctx context.Context, header http.Header) (*http.Response, error) {
		return c.send(ctx, request{method: http.MethodGet, path: path, header: header, accept: mediaBinary, again: true})
	}, req, streams)
}
