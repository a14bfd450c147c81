package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/leader"
	"github.com/tenement-fleet/tenement/server/machine"
)

// start catches up with the cluster, declares the file, adopts the running programs and starts the
// background loops.
func (n *Node) start(ctx context.Context, _ Config) error {
	if err := n.catchUp(ctx); err != nil {
		return err
	}
	registriesLater := n.declareRegistries(ctx)
	declareErr := n.declare(ctx)
	if declareErr != nil && !isTemporary(declareErr) {
		return declareErr
	}
	run, cancel := context.WithCancel(context.WithoutCancel(ctx))
	n.onClose(func() error { cancel(); n.wg.Wait(); return nil })
	n.wg.Go(func() {
		select {
		case <-n.consensus.Removed():
			n.end(errRemoved)
		case <-run.Done():
		}
	})
	n.wg.Go(func() { n.recordLeaders(run) })
	n.wg.Go(func() { n.peers.JoinGossip(run, n.gossipAddresses) })
	n.wg.Go(func() {
		leader.Run(run, leader.Config{
			Cluster: n.consensus, Prober: prober{n.peers.Client, n.consensus.HeardOf, n.now}, CopyAhead: n.mover.copyAhead,
			Follows: n.checkFollows, Servers: rolloutTargets{n}, Runs: n.leadSchedules, Shutdowns: n.shutdowns, Logger: n.log, Now: n.now,
		})
	})
	n.forgetLost(run) // before anybody joins
	n.wg.Go(func() { n.followSecret(run) })
	n.wg.Go(func() { n.announceMove(run) })
	n.wg.Go(func() { n.shareProvider(run) })
	n.pump.reset()
	n.lease.acquire(ctx)
	n.wg.Go(func() { n.lease.run(run, func() { n.specs().eachLeased(n.agent.Changed) }) })
	if err := n.agent.Recover(ctx); err != nil {
		return fmt.Errorf("find running programs: %w", err)
	}
	if n.cfg.CloseMetadata {
		n.wg.Go(func() { machine.KeepMetadataClosed(run, n.log) })
	}
	n.wg.Go(func() { n.pump.run(run) })
	n.wg.Go(func() { n.storage.Watch(run, n.specs().Assigned) })
	n.wg.Go(func() { n.bundles.Run(run) })
	n.wg.Go(func() { n.runner.Run(run) })
	n.wg.Go(func() { n.replicas.Run(run) })
	n.wg.Go(func() { n.measureSizes(run) })
	n.wg.Go(func() { n.usage.meter.Run(run) })
	n.wg.Go(func() { n.exporter.Run(run) })
	n.wg.Go(func() { n.surveyData(run) })
	n.wg.Go(func() { n.retryFailed(run) })
	n.wg.Go(func() { n.certificates.Run(run) })
	n.declareSettings(run, registriesLater)
	n.wg.Go(func() { n.alerts.Run(run) })
	if declareErr != nil { // running programs are served meanwhile
		n.wg.Go(func() { n.declareLater(run, declareErr) })
	}
	return nil
}

// declareSettings declares the file's settings of the cluster in the background. registriesLater may be nil.
func (n *Node) declareSettings(run context.Context, registriesLater func(context.Context)) {
	if n.cfg.Backup.To != "" {
		n.wg.Go(func() { n.backups.Declare(run, n.cfg.Backup.Plan) })
	}
	if n.cfg.TLS.Enabled && n.cfg.TLS.ACMEEmail != "" {
		n.wg.Go(func() { n.certificates.Declare(run, n.cfg.ACME) })
	}
	if registriesLater != nil {
		n.wg.Go(func() { registriesLater(run) })
	}
	n.alerts.Declare(run)
}

// catchUp waits briefly for the changes that this node has missed: its instances may have moved.
// Without a leader, the node serves its last known state.
func (n *Node) catchUp(ctx context.Context) error {
	timeout := time.NewTimer(catchUpWait)
	defer timeout.Stop()
	select {
	case <-n.consensus.CaughtUp():
	case <-n.Done(): // a removed node must still stop its programs
		if err := n.Err(); !errors.Is(err, errRemoved) {
			return err
		}
	case <-ctx.Done():
	case <-timeout.C:
		n.log.Warn("this node has not heard of a leader: it serves what it knew when it stopped", "waited", catchUpWait)
	}
	return nil
}

// isTemporary reports whether an error can go away by itself, as a full disk or an election does.
func isTemporary(err error) bool {
	switch api.CodeOf(err) {
	case api.CodeDiskFull, api.CodeUnavailable, api.CodeTimeout:
		return true
	default:
		return false
	}
}
