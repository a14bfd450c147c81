package storage

import (
	"context"

	"github.com/tenement-fleet/tenement/api"
)

// PrepareAs makes a directory with a service's quota, which it keeps through [Store.Rename]. The name
// has two parts: elsewhere its image would pass for a leftover.
func (s *Store) PrepareAs(ctx context.Context, name string, svc *api.Service) error {
	return s.locked(ctx, name, func() error { return s.enforce(ctx, name, hardQuota(svc), true) })
}
