package httpapi

import (
	"context"

	"github.com/tenement-fleet/tenement/api"
)

func noDifference(context.Context, *api.Instance, string, string) ([]api.DataDifference, error) {
	return nil, nil
}
