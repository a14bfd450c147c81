package node

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/runtime/agent"
	"github.com/tenement-fleet/tenement/runtime/storage"
	"github.com/tenement-fleet/tenement/server/peering"
)

// anywhere implements httpapi.Runtime and httpapi.Storage for all nodes. The rows of package
// peering choose the node, and [local] does the work there.
type anywhere struct {
	calls *peering.Cluster
	node  *consensus.Node
	agent *agent.Agent
}

// Observed knows this node's instances only. The other nodes report theirs to the state.
func (a anywhere) Observed(ref api.Ref) (api.Observed, bool) { return a.agent.Shown(ref) }

func (a anywhere) Wake(ctx context.Context, ref api.Ref) error {
	return peering.Err(peering.Wake.Do(ctx, a.calls, ref))
}

func (a anywhere) Sleep(ctx context.Context, ref api.Ref) error {
	return peering.Err(peering.Sleep.Do(ctx, a.calls, ref))
}

func (a anywhere) Restart(ctx context.Context, ref api.Ref) error {
	return peering.Err(peering.Restart.Do(ctx, a.calls, ref))
}

func (a anywhere) StorageUsage(ctx context.Context, ref api.Ref) (api.Storage, error) {
	return peering.StorageUsage.Do(ctx, a.calls, ref)
}

func (a anywhere) Snapshots(ctx context.Context, ref api.Ref) ([]api.DataSnapshot, error) {
	return peering.Snapshots.Do(ctx, a.calls, ref)
}

func (a anywhere) CreateSnapshot(ctx context.Context, ref api.Ref, name string) (api.DataSnapshot, error) {
	return peering.CreateSnapshot.Do(ctx, a.calls, peering.Named{Ref: ref, Name: name})
}

func (a anywhere) RestoreData(ctx context.Context, ref api.Ref, name string) error {
	return peering.Err(peering.RestoreData.Do(ctx, a.calls, peering.Named{Ref: ref, Name: name}))
}

func (a anywhere) RemoveSnapshot(ctx context.Context, ref api.Ref, name string) error {
	return peering.Err(peering.RemoveSnapshot.Do(ctx, a.calls, peering.Named{Ref: ref, Name: name}))
}

func (a anywhere) Leftovers(ctx context.Context) ([]api.Leftover, error) {
	return peering.Leftovers.Do(ctx, a.calls, peering.Empty{})
}

// RemoveLeftovers sends each node its own leftovers only: the same path on another node holds other data.
func (a anywhere) RemoveLeftovers(ctx context.Context, given []api.Leftover) ([]api.Leftover, error) {
	removed, err := peering.RemoveLeftovers.DoEach(ctx, a.calls, func(node string) ([]api.Leftover, bool) {
		own := slices.DeleteFunc(slices.Clone(given), func(l api.Leftover) bool { return l.Node != node })
		return own, len(own) > 0 || node == a.node.ID() // this node checks that there is a leader
	})
	return removed, errors.Join(err, a.forgetRemains(ctx, removed))
}

// forgetRemains deletes removed data from the state, so that no instance waits for them.
func (a anywhere) forgetRemains(ctx context.Context, removed []api.Leftover) error {
	var data []state.DataAt
	for i := range removed {
		service, id, _ := strings.Cut(removed[i].Path, "/")
		ref := api.Ref{Service: service, ID: id}
		if left, ok := a.node.View().Remains(ref); ok && left.Node == removed[i].Node {
			data = append(data, state.DataAt{Ref: ref, Node: left.Node})
		}
	}
	if len(data) == 0 {
		return nil
	}
	return a.node.ForgetData(ctx, data)
}

// RemoveData implements httpapi.Storage.
func (a anywhere) RemoveData(ctx context.Context, ref api.Ref) ([]api.Leftover, error) {
	v := a.node.View()
	left, remembered := v.Remains(ref)
	if remembered {
		if n, ok := v.Node(left.Node); ok && !n.Reachable() {
			return nil, api.Errorf(api.CodeUnavailable, "remove data of %s: they are on node %s, which is %s: start it again first", ref, n.Name, n.Status)
		}
	}
	removed, err := peering.RemoveData.Do(ctx, a.calls, ref)
	if err == nil && remembered {
		err = a.forgetRemains(ctx, []api.Leftover{{Node: left.Node, Path: storage.Name(ref)}})
	}
	return removed, err
}

// AdoptData implements httpapi.Storage.
func (a anywhere) AdoptData(ctx context.Context, ref api.Ref, from api.DataAdoption) error {
	in, ok := a.node.View().Instance(ref)
	beside := from.Path != storage.Name(ref)
	if ok && in.DataAt() == from.Node && !beside {
		return api.Errorf(api.CodeConflict, "adopt data of %s: it has these", ref)
	}
	if _, err := peering.OfferData.At(ctx, a.calls, from.Node, peering.Named{Ref: ref, Name: from.Path}); err != nil {
		return err
	}
	if ok && in.DataAt() == from.Node {
		return nil // OfferData has swapped the directories
	}
	if err := a.node.Adopt(ctx, ref, from.Node); err != nil {
		return err
	}
	for {
		v := a.node.View()
		in, ok := v.Instance(ref)
		if !ok {
			return api.Errorf(api.CodeConflict, "%s was removed meanwhile", ref)
		}
		if in.Node != "" && in.DataAt() == in.Node {
			return nil
		}
		select {
		case <-v.Changed():
		case <-ctx.Done():
			return api.Errorf(api.CodeTimeout, "wait until %s has its data, which goes on: %w", ref, context.Cause(ctx))
		}
	}
}
