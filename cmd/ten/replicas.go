package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
)

// failoverShown is how long 'ten ps' says that an instance went on from a replica.
const failoverShown = 24 * time.Hour

// replicasOf returns the replicas by instance. An older server and a tenant's token get none.
func replicasOf(ctx context.Context, c *client.Client) map[api.Ref]*api.Replica {
	list, _ := c.Replicas(ctx)
	all := make(map[api.Ref]*api.Replica, len(list))
	for _, r := range list {
		all[r.Ref()] = r
	}
	return all
}

// warnOverdue names the instances whose last writes have not left their server.
func (a *app) warnOverdue(ctx context.Context, refs []api.Ref) {
	if len(refs) == 0 {
		return
	}
	_ = a.call(ctx, "reading replicas", waitTime, func(ctx context.Context, c *client.Client) error { // without an answer there is less to tell
		all := replicasOf(ctx, c)
		for _, ref := range refs {
			if r := all[ref]; r != nil && r.Overdue {
				a.tell("warning", "no replica has the last writes of "+ref.String()+" yet: 'ten health' says why")
			}
		}
		return nil
	})
}

// addFailovers makes a recent failover the reason of the instances that have no other.
func (a *app) addFailovers(list []*api.Instance, replicas map[api.Ref]*api.Replica) {
	for _, in := range list {
		r, o := replicas[in.Ref()], in.Observed
		if r != nil && r.Failover != nil && a.now().Sub(r.Failover.At) < failoverShown && o != nil && o.Reason == "" && limitsMet(o) == "" {
			o.Reason = r.Failover.String()
		}
	}
}

// outlives reports whether a member other than node keeps the replica, which may be nil.
func outlives(r *api.Replica, node string, members map[string]string) bool {
	return r != nil && slices.ContainsFunc(r.Nodes, func(id string) bool { return id != node && members[id] != "" })
}

// replicasCell says how many replicas an instance has, and how old they are.
func replicasCell(s *api.Storage) string {
	switch {
	case s.Replica == nil:
		return ""
	case len(s.Replica.Nodes) == 0:
		return "none"
	case s.ReplicaAge == 0:
		return fmt.Sprintf("%d, current", len(s.Replica.Nodes))
	default:
		return fmt.Sprintf("%d, %s old", len(s.Replica.Nodes), s.ReplicaAge)
	}
}
