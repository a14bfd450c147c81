package peering

import (
	"context"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/server/usage"
)

type noUsage struct{}

func (noUsage) Report(context.Context, usage.Cursor) usage.Report { return usage.Report{} }
func (noUsage) Past(api.SeriesQuery) usage.Past                   { return usage.Past{} }
