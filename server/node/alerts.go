package node

import (
	"context"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/server/alerts"
)

// openAlerts comes after the parts whose problems are alerts.
func (n *Node) openAlerts(context.Context, Config) error {
	cfg := alerts.Config{
		State: n.consensus, Sealed: n.sealedValues(), Dir: n.path("alerts"), Domain: n.cfg.Domain,
		Cluster: admin{n}.known, Certificates: n.certificates.Status, Usage: n.selectUsage,
		Health: func(ctx context.Context) []api.Health { return n.api.Problems(ctx) }, // n.api is opened later
		Now:    n.now, Logger: n.log,
	}
	if n.cfg.File != "" { // a start in another directory removes no receiver
		cfg.Declared = n.cfg.Receivers
	}
	n.alerts = alerts.New(cfg)
	return n.registry.Register(n.alerts)
}
