package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/internal/within"
	"github.com/tenement-fleet/tenement/runtime/agent"
	"github.com/tenement-fleet/tenement/runtime/storage"
	"github.com/tenement-fleet/tenement/server/peering"
	"github.com/tenement-fleet/tenement/server/replicas"
)

func (n *Node) openReplicas(context.Context, Config) error {
	n.replicas = replicas.New(replicas.Config{
		Dir: n.path("replicas"), State: n.consensus, Calls: n.calls, Instances: replicaSource{n},
		Room: func() error { return checkRoom(n.cfg.DataDir) }, Now: n.now, Logger: n.log,
	})
	return n.registry.Register(n.replicas)
}

// sendLastReplicas keeps an orderly end from costing writes: the instances are about to fail over. It gives
// up once hurry is closed or no leader can record them.
func (n *Node) sendLastReplicas(ctx context.Context, hurry <-chan struct{}) {
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	watching.Go(func() {
		defer cancel()
		_ = within.Poll(ctx, func() (bool, error) { // fails when the sending is done
			select {
			case <-hurry:
				return true, nil
			default:
				_, _, led := n.consensus.Leader()
				return !led || n.Err() != nil, nil
			}
		})
	})
	n.replicas.AwaitAll(ctx)
}

// replicaSource implements replicas.Instances. The agent is opened after the replicas.
type replicaSource struct{ n *Node }

func (s replicaSource) AtRest(ref api.Ref) bool { return s.n.agent.AtRest(ref) }

func (s replicaSource) IsCopy(ref api.Ref) bool { return s.n.agent.IsCopy(ref) }

func (s replicaSource) Observed(ref api.Ref) (api.Observed, bool) { return s.n.agent.Observed(ref) }

func (s replicaSource) WhileStill(ctx context.Context, ref api.Ref, f func(context.Context) error) error {
	return s.n.agent.WhileStill(ctx, ref, f)
}

func (s replicaSource) ReadData(ctx context.Context, ref api.Ref, f func(context.Context, *os.Root) error) error {
	return s.n.storage.ReadData(ctx, ref, f)
}

// replicated is [local] for instances that may have replicas.
type replicated struct {
	local
	replicas *replicas.Keeper
}

// Sleep implements peering.Runtime.
func (r replicated) Sleep(ctx context.Context, ref api.Ref) error {
	if err := r.local.Sleep(ctx, ref); err != nil {
		return err
	}
	r.replicas.Await(ctx, ref)
	return within.Poll(ctx, func() (bool, error) { return !r.AwaitsReplica(ref), nil })
}

// SendData implements peering.Runtime. An empty mount point must not pass for the data.
func (r replicated) SendData(ctx context.Context, ref api.Ref, to string, w io.Writer) error {
	return r.sendData(ctx, ref, to, w, func(ctx context.Context, ref api.Ref) (*os.Root, error) {
		if r.replicas.CheckMissing(ctx, ref) != nil {
			return nil, fs.ErrNotExist
		}
		return r.storage.OpenData(ctx, ref)
	})
}

// Leftovers implements peering.Storage.
func (r replicated) Leftovers(ctx context.Context) ([]api.Leftover, error) {
	found, err := r.local.Leftovers(ctx)
	for i, l := range found {
		if ref, err := api.ParseRef(l.Instance); err == nil && l.Path == storage.Name(ref) && r.replicas.HasLostWrites(ctx, ref) {
			found[i].Reason = "has writes that its instance lacks since a failover"
		}
	}
	return found, err
}

// RemoveData implements peering.Storage.
func (r replicated) RemoveData(ctx context.Context, ref api.Ref) ([]api.Leftover, error) {
	removed, err := r.local.RemoveData(ctx, ref)
	if err == nil {
		err = r.replicas.Remove(ctx, ref)
	}
	return removed, err
}

// Exec implements peering.Commands.
func (r replicated) Exec(ctx context.Context, ref api.Ref, req api.ExecRequest, streams api.ExecStreams) (int, error) {
	defer r.replicas.Changed(ref)
	return r.local.Exec(ctx, ref, req, streams)
}

// StorageUsage implements peering.Runtime.
func (r replicated) StorageUsage(ctx context.Context, ref api.Ref) (api.Storage, error) {
	u, err := r.local.StorageUsage(ctx, ref)
	r.replicas.AddTo(&u, ref)
	return u, err
}

// Usages implements peering.Storage.
func (r replicated) Usages(ctx context.Context) ([]api.Storage, error) {
	all, err := r.local.Usages(ctx)
	for i := range all {
		r.replicas.AddTo(&all[i], api.Ref{Service: all[i].Service, ID: all[i].ID})
	}
	return all, err
}

// RestoreData implements peering.Storage.
func (r replicated) RestoreData(ctx context.Context, ref api.Ref, name string) error {
	return r.replicas.Replace(ctx, ref, func() error { return r.local.RestoreData(ctx, ref, name) })
}

// OfferData implements peering.Storage.
func (r replicated) OfferData(ctx context.Context, ref api.Ref, path string) error {
	return r.replicas.Replace(ctx, ref, func() error { return r.local.OfferData(ctx, ref, path) })
}

// dataSources returns all that the agent fetches data from.
func (n *Node) dataSources() agent.Data {
	nodes := &dataFetcher{node: n.consensus, get: n.peers.Client.FetchData, finish: n.mover.Finish, leaseEnded: n.leaseEnded}
	return explained{orBackup{failover{nodes, n.replicas}, n.backups}, n.consensus, n.replicas, n.now}
}

// explained is an agent.Data whose failures reach the operator.
type explained struct {
	agent.Data
	node     peering.Viewer
	replicas *replicas.Keeper
	now      func() time.Time
}

// Reach implements agent.Data.
func (e explained) Reach(ctx context.Context, ref api.Ref, from string) error {
	return e.withCure(ref, e.Data.Reach(ctx, ref, from))
}

// Fetch implements agent.Data. A conflict is no problem: the program is still ending on its old node.
func (e explained) Fetch(ctx context.Context, ref api.Ref, from, dir string) error {
	in, ok := e.node.View().Instance(ref)
	err := e.Data.Fetch(ctx, ref, from, dir)
	_, backup := api.BackupPicture(from)
	if ok && err != nil && ctx.Err() == nil && !errors.Is(err, agent.ErrNoData) && (backup || api.CodeOf(err) != api.CodeConflict) {
		e.replicas.FetchFailed(in, err)
	}
	return e.withCure(ref, err)
}

func (e explained) withCure(ref api.Ref, err error) error {
	if !errors.Is(err, agent.ErrNoData) {
		return err
	}
	return fmt.Errorf("%w%s", err, e.node.View().OrRestore(ref, e.now()))
}

// failover implements agent.Data. It takes the data of a lost node from a replica. Each attempt
// decides anew, so a node that is back in time hands over the newest data itself.
type failover struct {
	*dataFetcher
	replicas *replicas.Keeper
}

// replicatedOn returns an instance whose data are on a node and have a replica; else nil. An instance
// that may start empty waits for no holder.
func replicatedOn(v *state.View, ref api.Ref, node string) (*api.Instance, *api.Service) {
	in, ok := v.Instance(ref)
	svc, known := v.Service(ref.Service)
	if !ok || !known || in.DataNode != node || len(v.Holders(in)) == 0 || !in.BoundToData(svc) && v.ReplicaAt(in) == "" {
		return nil, nil
	}
	return in, svc
}

// Reach implements agent.Data.
func (f failover) Reach(ctx context.Context, ref api.Ref, from string) error {
	v := f.node.View()
	in, svc := replicatedOn(v, ref, from)
	if in == nil {
		return f.dataFetcher.Reach(ctx, ref, from)
	}
	_, err := f.useReplica(ctx, v, in, svc)
	return err
}

// Fetch implements agent.Data.
func (f failover) Fetch(ctx context.Context, ref api.Ref, from, dir string) error {
	v := f.node.View()
	in, svc := replicatedOn(v, ref, from)
	if in == nil {
		return f.dataFetcher.Fetch(ctx, ref, from, dir)
	}
	use, err := f.useReplica(ctx, v, in, svc)
	if err == nil && !use {
		err = f.dataFetcher.Fetch(ctx, ref, from, dir)
	}
	if use && err == nil || errors.Is(err, agent.ErrNoData) { // or the directory has vanished there
		return f.replicas.Restore(ctx, v, in, dir)
	}
	return err
}

// useReplica reports whether the node with an instance's data is lost. An error says why the instance
// has to wait all the same.
func (f failover) useReplica(ctx context.Context, v *state.View, in *api.Instance, svc *api.Service) (bool, error) {
	n, member := v.Node(in.DataNode)
	switch holders := v.Holders(in); {
	case member && n.Status != api.NodeDown:
		return false, nil
	case member && svc.Disconnect() == api.DisconnectKeep:
		return false, api.Errorf(api.CodeConflict, "%s", v.WaitsFor(in, n))
	case !slices.ContainsFunc(holders, (*api.Node).Reachable):
		return false, api.Errorf(api.CodeConflict, "that node is lost, and the instance %s", v.WaitsFor(in, holders[0]))
	case !member:
		return true, nil
	}
	if !within.Pause(ctx, min(time.Until(n.Deadline), f.lost.patience(n))) {
		return false, context.Cause(ctx)
	}
	return true, f.checkEndedAt(ctx, in.Ref(), n.ID)
}
