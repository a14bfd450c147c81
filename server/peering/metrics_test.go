package peering

import (
	"context"

	"github.com/tenement-fleet/tenement/api"
)

func (*fake) Sources(context.Context, api.Ref) []api.MetricSource { return nil }
