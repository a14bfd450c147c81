package client

import (
	"context"
	"net/http"
	"net/url"

	"github.com/tenement-fleet/tenement/api"
)

// PushMetric gives a number to the server that answers. That server exports it, and is named in the
// result. A gauge is sent again after a lost answer. A counter is not, because it might count twice.
func (c *Client) PushMetric(ctx context.Context, p api.MetricPush) (*api.MetricSource, error) {
	return call[api.MetricSource](ctx, c, request{method: http.MethodPost, path: "/api/metrics", body: p, again: p.Type != api.MetricCounter})
}

// Metrics has all servers scrape their instances, and returns what they export of them and of pushes.
// A service or an id that is not empty narrows it.
func (c *Client) Metrics(ctx context.Context, service, id string) ([]api.MetricSource, error) {
	query := url.Values{}
	if service != "" {
		query.Set("service", service)
	}
	if id != "" {
		query.Set("id", id)
	}
	out, err := call[[]api.MetricSource](ctx, c, request{method: http.MethodGet, path: "/api/metrics", query: query, again: true})
	if err != nil {
		return nil, err
	}
	return *out, nil
}
