package state

import (
	"iter"
	"slices"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// A recorded picture always shows an earlier moment of the data at [api.Instance.DataAt]. Whatever
// gives an instance other data empties its record.

var replicasByRef = &order[api.Ref, *api.Replica]{(*api.Replica).Ref, compareRefs}

// Replica returns the record of an instance's replicas.
func (v *View) Replica(ref api.Ref) (*api.Replica, bool) { return v.replicas.get(ref) }

// Replicas yields every record, ordered by service and id.
func (v *View) Replicas() iter.Seq[*api.Replica] { return v.replicas.all() }

// LastFailover tells an instance's last failover from earlier ones; "" for none.
func (v *View) LastFailover(ref api.Ref) string {
	if r, ok := v.replicas.get(ref); ok && r.Failover != nil {
		return r.Failover.At.UTC().Format(time.RFC3339Nano)
	}
	return ""
}

// backupPlan is the name under which package backups seals its plan.
const backupPlan = "backup-plan"

// OrRestore returns advice to append to a message about lost data; "" without a plan of backups. at
// is when the instance started empty, because later backups hold that; zero if it has not.
func (v *View) OrRestore(ref api.Ref, at time.Time) string {
	switch _, ok := v.Sealed(backupPlan); {
	case !ok:
		return ""
	case at.IsZero():
		return "; 'ten restore " + ref.String() + "' takes its data from a backup, with --at from an earlier one"
	default:
		return "; 'ten restore " + ref.String() + " --at " + at.Add(-time.Second).UTC().Format(time.RFC3339) + "' takes its data from a backup"
	}
}

// Holders returns the members that keep a replica of an instance, without the node that has its data.
func (v *View) Holders(i *api.Instance) (holders []*api.Node) {
	r, ok := v.replicas.get(i.Ref())
	if !ok || i.Observed == nil || i.Observed.NoData {
		return nil
	}
	for _, id := range r.Nodes {
		if n, ok := v.Node(id); ok && id != i.DataAt() {
			holders = append(holders, n)
		}
	}
	return holders
}

// ReplicaAt returns a reachable node from whose replica an instance can go on; "" for none.
func (v *View) ReplicaAt(i *api.Instance) string {
	for _, n := range v.Holders(i) {
		if n.Reachable() && i.Pin != i.DataAt() {
			return n.ID
		}
	}
	return ""
}

// WaitsFor is [api.WaitsFor] for an instance that may have a replica.
func (v *View) WaitsFor(i *api.Instance, n *api.Node) string {
	waits := "waits for " + n.Name + ", which has its data and is " + string(n.Status)
	restore := "" // helps only if the instance may leave its node
	if s, ok := v.Service(i.Service); ok && n.Status == api.NodeDown && i.Pin != n.ID && s.Disconnect() != api.DisconnectKeep {
		restore = v.OrRestore(i.Ref(), time.Time{})
	}
	switch holders := v.Holders(i); {
	case len(holders) == 0 || n.ID != i.DataAt(): // n is the last holder
		return api.WaitsFor(n) + restore
	case !slices.ContainsFunc(holders, (*api.Node).Reachable):
		return waits + ", or for " + holders[0].Name + ", which has its replica: start one of them again" + restore
	case i.Pin == n.ID:
		return waits + ": start that server again; only without its pin can it go on from its replica"
	default:
		return waits + ": start that server again; after 'ten node remove " + n.Name + "' it goes on from its replica"
	}
}

// ReportReplicas is what one node says about replicas.
type ReportReplicas struct {
	Node    string          `json:"node"`
	Reports []ReplicaReport `json:"reports"`
}

// ReplicaReport replaces the picture and the holders of a record. Only the instance's node can do so,
// and only from the state that it has seen: a late report has no effect.
type ReplicaReport struct {
	// Replica has the Revision of the record that it replaces, 0 for none. With a Failover or
	// with Overdue, the report records only that.
	Replica    api.Replica `json:"replica"`
	Generation uint64      `json:"generation,omitempty"`
	// CreatedAt tells the instance from an earlier one of its name.
	CreatedAt time.Time `json:"created_at,omitzero"`
	// Damaged comes from a holder instead, and takes it off the record.
	Damaged bool `json:"damaged,omitempty"`
}

// apply returns how many of the reports took effect.
func (c *ReportReplicas) apply(t *txn) (any, error) {
	taken := 0
	for n := range c.Reports {
		if t.reportReplica(c.Node, &c.Reports[n]) {
			taken++
		}
	}
	return taken, nil
}

func (t *txn) reportReplica(node string, r *ReplicaReport) bool {
	i, ok := t.instances.get(r.Replica.Ref())
	if !ok || !t.replicates(i.Service) {
		return false
	}
	next := api.Replica{Service: i.Service, ID: i.ID}
	if have, ok := t.replicas.get(i.Ref()); ok {
		next = *have
	}
	switch {
	case next.Revision != r.Replica.Revision:
		return false
	case r.Damaged:
		next.Nodes = slices.DeleteFunc(slices.Clone(next.Nodes), func(id string) bool { return id == node })
	case i.Node != node || i.Generation != r.Generation || !i.CreatedAt.Equal(r.CreatedAt):
		return false
	case r.Replica.Failover != nil:
		next.Failover = r.Replica.Failover
		t.emit(api.Event{Type: api.EventInstanceFailover, Key: i.Ref().String(), Instance: i, Failover: next.Failover})
	case i.DataAt() != node:
		return false
	case r.Replica.Overdue: // the revision stays, so a picture that is on its way still counts
		next.Overdue = true
		t.replicas, t.changed = t.replicas.put(&next), true
		return true
	default:
		next.Picture, next.TakenAt, next.Nodes, next.Overdue = r.Replica.Picture, r.Replica.TakenAt, nil, false
		for _, id := range r.Replica.Nodes {
			next.Nodes = append(next.Nodes, t.nodeID(id))
		}
	}
	next.Revision = t.at
	t.replicas, t.changed = t.replicas.put(&next), true
	return true
}

func (d *data) replicates(service string) bool {
	s, ok := d.services.get(service)
	return ok && s.spec.StorageReplicas > 0
}

// checkReplica empties the record of an instance that is about to be stored with other data. A
// finished fetch brings the same data to another node, unless there were none to fetch.
func (t *txn) checkReplica(i *api.Instance) {
	was, ok := t.instances.get(i.Ref())
	if !ok || was.DataAt() == i.DataAt() {
		return
	}
	fetched := i.DataNode == "" && i.Node == was.Node && i.Generation == was.Generation
	if fetched && i.Observed != nil && !i.Observed.NoData {
		return
	}
	next := &api.Replica{Service: i.Service, ID: i.ID, Revision: t.at}
	if fetched && i.Observed != nil {
		next.Failover = t.emptyStart(was)
	}
	if _, ok := t.replicas.get(i.Ref()); ok || next.Failover != nil {
		t.replicas = t.replicas.put(next)
	}
	if next.Failover != nil {
		t.emit(api.Event{Type: api.EventInstanceFailover, Key: i.Ref().String(), Instance: i, Failover: next.Failover})
	}
}

// emptyStart describes the loss of an instance whose fetch has brought nothing. It returns nil unless
// the instance had data on a node that is lost.
func (t *txn) emptyStart(was *api.Instance) *api.Failover {
	s, ok := t.services.get(was.Service)
	_, backup := api.BackupPicture(was.DataNode)
	if !ok || t.stateVersion < 5 || !was.HasData(s.spec) || backup || was.DataNode == api.DataNone {
		return nil
	}
	f := &api.Failover{At: t.now, Node: was.DataNode}
	if n, member := t.nodes.get(was.DataNode); member {
		if f.From = n.spec.Name; n.spec.Reachable() {
			return nil
		}
	}
	return f
}

// dropReplicas removes the records of a service that wants no replicas. They would grow old unnoticed.
// A record of nothing but an empty start stays.
func (t *txn) dropReplicas(s *api.Service) {
	if s.StorageReplicas > 0 || t.replicas.len == 0 {
		return
	}
	for r := range ofService(t.replicas, s.Name) {
		if r.Picture != "" || r.Failover == nil || !r.Failover.Empty() {
			t.replicas = t.replicas.delete(r.Ref())
		}
	}
}

// keepReplicas gives a restored state the present records: nobody holds the snapshot's pictures.
func (d *data) keepReplicas(now *View) {
	for r := range now.replicas.all() {
		if _, ok := d.instances.get(r.Ref()); ok && d.replicates(r.Service) {
			d.replicas = d.replicas.put(r)
		}
	}
}
