package client

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// recordsTry is more than a server waits for its turn and for the other servers.
const recordsTry = 15 * time.Second

// Records returns what has happened and why, as far as the servers that answer remember it.
func (c *Client) Records(ctx context.Context, q api.RecordQuery) (*api.Records, error) {
	query := url.Values{}
	for name, value := range map[string]string{"service": q.Service, "id": q.ID, "node": q.Node, "route": q.Route} {
		if value != "" {
			query.Set(name, value)
		}
	}
	for name, t := range map[string]time.Time{"since": q.Since, "until": q.Until} {
		if !t.IsZero() {
			query.Set(name, t.UTC().Format(time.RFC3339Nano))
		}
	}
	if q.Limit != 0 {
		query.Set("limit", strconv.Itoa(q.Limit))
	}
	var out api.Records
	if _, err := c.do(ctx, request{method: http.MethodGet, path: "/api/history", query: query, again: true, tryTimeout: recordsTry}, &out); err != nil {
		return nil, err
	}
	return &out, nil
}
