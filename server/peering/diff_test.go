package peering

import (
	"context"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/replica"
)

func (*fake) ListData(context.Context, api.Ref, string) (replica.Listing, error) { return nil, nil }
