package node

import (
	"context"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/server/backups"
	"github.com/tenement-fleet/tenement/server/peering"
)

// withAges is an httpapi.Storage whose list says how old each instance's copies are.
type withAges struct {
	anywhere
	backups *backups.Keeper
	now     func() time.Time
}

// Usages also lists the instances of servers that did not answer: their copies matter most.
func (w withAges) Usages(ctx context.Context) ([]api.Storage, error) {
	all, err := peering.Usages.At(ctx, w.calls, w.node.ID(), peering.Empty{})
	if err != nil {
		return nil, err
	}
	for _, answer := range peering.Usages.Gather(ctx, w.calls, peering.Empty{}) {
		all = append(all, answer...)
	}
	measured := make(map[api.Ref]bool, len(all))
	for n := range all {
		measured[api.Ref{Service: all[n].Service, ID: all[n].ID}] = true
	}
	v := w.node.View()
	for i := range v.Instances("") {
		if measured[i.Ref()] {
			continue
		}
		u := api.Storage{Service: i.Service, ID: i.ID, Node: i.Node, Unmeasured: true}
		if u.Replica, _ = v.Replica(i.Ref()); u.Replica != nil && !u.Replica.TakenAt.IsZero() {
			u.ReplicaAge = api.Duration(max(time.Second, w.now().Sub(u.Replica.TakenAt).Round(time.Second)))
		}
		all = append(all, u)
	}
	w.backups.AddTo(ctx, all)
	return all, nil
}
