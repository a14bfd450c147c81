package peering

import (
	"context"

	"github.com/tenement-fleet/tenement/api"
)

// Metrics is what this node exports of its programs.
type Metrics interface {
	Sources(ctx context.Context, only api.Ref) []api.MetricSource
}

// MetricsQuery chooses instances; an empty field matches all.
type MetricsQuery struct {
	Service string `json:"service,omitempty"`
	ID      string `json:"id,omitempty"`
}

// MetricSources has each node scrape its instances.
var MetricSources = everywhere("POST /metrics", nodes, func(ctx context.Context, r request, q MetricsQuery) ([]api.MetricSource, error) {
	return r.Metrics.Sources(ctx, api.Ref{Service: q.Service, ID: q.ID}), nil
})
