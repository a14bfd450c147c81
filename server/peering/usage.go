package peering

import (
	"context"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/server/usage"
)

// Usage is what this node and its instances use.
type Usage interface {
	Report(ctx context.Context, since usage.Cursor) usage.Report
	Past(q api.SeriesQuery) usage.Past
}

// What a node uses now, and has used.
var (
	UsageNow = atNode("POST /usage", nodes, func(ctx context.Context, r request, since usage.Cursor) (usage.Report, error) {
		return r.Usage.Report(ctx, since), nil
	})
	UsagePast = atNode("POST /usage/series", nodes, func(_ context.Context, r request, q api.SeriesQuery) (usage.Past, error) {
		return r.Usage.Past(q), nil
	})
)
