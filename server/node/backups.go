package node

import (
	"context"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/agent"
	"github.com/tenement-fleet/tenement/server/backups"
)

// openBackups comes before openAgent: the agent fetches data from backups.
func (n *Node) openBackups(context.Context, Config) error {
	n.backups = backups.New(backups.Config{ //nolint:contextcheck // its work ends with Close
		DataDir: n.cfg.DataDir, Dir: n.path("backups"), State: n.consensus, Calls: n.calls, Bundles: n.bundles,
		Sealed: n.sealedValues(), Export: n.exportState, Import: n.importState, Storage: n.storage, Room: checkRoom,
		WhileStill: func(ctx context.Context, ref api.Ref, f func(context.Context) error) error {
			return n.agent.WhileStill(ctx, ref, f)
		},
		Now: n.now, Logger: n.log,
	})
	n.onClose(n.backups.Close)
	return n.registry.Register(n.backups)
}

// leadSchedules runs what the leader does by the clock: jobs, backups, certificates and alerts. It does
// not wait for a cancelled backup: a hanging mount must not keep this node from leading again.
func (n *Node) leadSchedules(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	n.wg.Go(func() { n.backups.Lead(ctx) })
	n.wg.Go(func() { n.certificates.Lead(ctx) })
	n.wg.Go(func() { n.alerts.Lead(ctx) })
	return n.leadRuns(ctx)
}

// orBackup is an agent.Data that also fetches from backups. It never reports that a backup has no
// data, so an instance waits rather than starts empty.
type orBackup struct {
	agent.Data
	backups *backups.Keeper
}

// Reach implements agent.Data.
func (d orBackup) Reach(ctx context.Context, ref api.Ref, from string) error {
	if _, ok := api.BackupPicture(from); ok {
		return nil
	}
	return d.Data.Reach(ctx, ref, from)
}

// Fetch implements agent.Data.
func (d orBackup) Fetch(ctx context.Context, ref api.Ref, from, dir string) error {
	if picture, ok := api.BackupPicture(from); ok {
		return d.backups.Fetch(ctx, picture, dir)
	}
	return d.Data.Fetch(ctx, ref, from, dir)
}
