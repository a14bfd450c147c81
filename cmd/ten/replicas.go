package main

import (
	"cmp"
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

// dataAtStake is what the removal of a node does to the instances' data.
type dataAtStake struct {
	lost    []string // the node has the last copy
	risked  []string // all other copies are on nodes that are not up
	backups bool
}

// dataOn finds the instances of which a node has the data or a replica, and no reachable node has either.
func dataOn(ctx context.Context, c *client.Client, node string) (at dataAtStake, err error) {
	n, err := c.Member(ctx, node)
	if err != nil {
		return at, err
	}
	nodes, nodesErr := c.Nodes(ctx)
	services, servicesErr := c.Services(ctx)
	instances, err := c.Instances(ctx, client.InstanceQuery{})
	if err := cmp.Or(nodesErr, servicesErr, err); err != nil {
		return at, err
	}
	others := slices.DeleteFunc(nodes, func(o *api.Member) bool { return o.ID == n.ID })
	replicas := replicasOf(ctx, c)
	for _, in := range instances {
		s := slices.IndexFunc(services, func(s *api.Service) bool { return s.Name == in.Service })
		if s >= 0 && in.HasData(services[s]) {
			at.add(in, replicas[in.Ref()], n.ID, others)
		}
	}
	_, err = c.BackupPlan(ctx)
	at.backups = err == nil
	return at, nil
}

// add takes in an instance with data. Its replica may be nil.
func (at *dataAtStake) add(in *api.Instance, r *api.Replica, node string, others []*api.Member) {
	has := func(id string) bool { return id == in.DataAt() || r != nil && slices.Contains(r.Nodes, id) }
	switch {
	case !has(node), slices.ContainsFunc(others, func(o *api.Member) bool { return has(o.ID) && o.Reachable() }):
	case slices.ContainsFunc(others, func(o *api.Member) bool { return has(o.ID) }):
		at.risked = append(at.risked, in.Ref().String())
	default:
		at.lost = append(at.lost, in.Ref().String())
	}
}

// outcome says what a removal has done, and what to do about it.
func (at *dataAtStake) outcome() (lines []string) {
	if len(at.lost) > 0 {
		lines = append(lines, "lost with it is what it had of "+someOf(at.lost)+"; they start elsewhere without")
	}
	if len(at.risked) > 0 {
		lines = append(lines, "the last copies of "+someOf(at.risked)+" are on servers that are not up: start those again")
	}
	if len(lines) > 0 && at.backups {
		lines = append(lines, "'ten restore SERVICE:ID --at TIME' takes an instance's data from a backup: name a time before the loss")
	}
	return lines
}

// noteStranded names the instances at rest that could not start now.
func (a *app) noteStranded(stranded []*api.Instance) {
	var names []string
	for _, in := range stranded {
		names = append(names, in.Ref().String())
	}
	if len(names) > 0 && !a.json {
		a.note("%s can't start now: 'ten ps --all' says why", cleanText(someOf(names)))
	}
}

// replicasCell says how many replicas an instance has, and how old they are.
func replicasCell(s *api.Storage) string {
	switch {
	case s.Replica == nil:
		return ""
	case len(s.Replica.Nodes) == 0:
		return "none"
	case s.ReplicaBad:
		return fmt.Sprintf("%d, bad", len(s.Replica.Nodes))
	case s.ReplicaAge == 0:
		return fmt.Sprintf("%d, current", len(s.Replica.Nodes))
	default:
		return fmt.Sprintf("%d, %s old", len(s.Replica.Nodes), s.ReplicaAge)
	}
}
