package httpapi

import (
	"context"

	"github.com/tenement-fleet/tenement/api"
)

// measureNothing gives a server empty figures. Package servertest has the tests with real ones.
func measureNothing(cfg *Config) {
	cfg.Seeing.Usage = func(context.Context, string) api.Usage { return api.Usage{Instances: []api.InstanceUsage{}} }
	cfg.Series = func(context.Context, api.SeriesQuery) api.Series { return api.Series{Points: []api.Point{}} }
}
