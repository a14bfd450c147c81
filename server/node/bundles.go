package node

import (
	"context"

	"github.com/tenement-fleet/tenement/runtime/chunks"
	"github.com/tenement-fleet/tenement/server/bundles"
)

// openBundles opens the store of chunks and the bundles in it.
func (n *Node) openBundles(context.Context, Config) (err error) {
	n.bundles, err = bundles.New(bundles.Config{ //nolint:contextcheck // its work ends with Close
		Dir: n.path("bundles"), Chunks: chunks.New(n.path("chunks"), n.now), Quota: n.cfg.StoreMaxSize,
		State: n.consensus, Calls: n.calls, Running: func() ([]string, error) { return n.agent.BundlesInUse() },
		Now: n.now, Logger: n.log, Registerer: n.registry,
	})
	if err == nil {
		n.onClose(n.bundles.Close)
	}
	return err
}
