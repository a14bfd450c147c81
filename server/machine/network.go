package machine

import (
	"context"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/network"
	"github.com/tenement-fleet/tenement/server/config"
)

// PrivateNetworks tells whether private networks work on this machine. cfg may be nil.
func PrivateNetworks(ctx context.Context, cfg *config.Config) []api.Capability {
	if cfg == nil {
		cfg = new(config.Config)
	}
	return network.Examine(ctx, cfg.PrivateRange())
}
