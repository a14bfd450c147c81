package state

import (
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// RestoreData makes an instance go on with a picture from a backup. Its present data are set aside
// once the picture has arrived.
type RestoreData struct {
	Ref     api.Ref `json:"ref"`
	Picture string  `json:"picture"`
	// Create is put first if there is no such instance. So it never starts without the picture.
	Create *api.Instance `json:"create,omitempty"`
}

func (c *RestoreData) apply(t *txn) (any, error) {
	have, ok := t.listed(c.Ref)
	if !ok && c.Create == nil {
		return nil, notFound("instance", c.Ref.String())
	}
	if !ok {
		fresh := *c.Create
		fresh.DataNode = api.DataNone
		var err error
		if have, err = t.putWithSettings(fresh); err != nil {
			return nil, err
		}
	}
	if have.Previous != nil {
		return nil, api.Errorf(api.CodeConflict, "restore %s: it is moving to another node: try again when it has arrived", c.Ref)
	}
	i := t.fromBackup(have, c.Picture, have.Generation+1)
	t.storeInstance(i)
	return i, nil
}

// fromBackup returns a copy of an instance that fetches a picture before its next start.
func (t *txn) fromBackup(have *api.Instance, picture string, generation uint64) *api.Instance {
	i := *have
	i.DataNode, i.Generation = api.DataInBackup+picture, generation
	i.Previous, i.Ending = nil, t.ending(have)
	if i.Observed = have.Observed.Clone(); i.Observed != nil {
		i.Observed.NoData = false // that was about the present data
	}
	return &i
}

// Restoring counts the instances that wait for a picture from a backup.
func (v *View) Restoring() (n int) {
	for i := range v.moving.all() {
		if _, ok := api.BackupPicture(i.DataNode); ok {
			n++
		}
	}
	return n
}

// generationGap is more than the placements that can happen while a restore is prepared, and less
// than what the restore adds to the index.
const generationGap = 1 << 19

// FromBackup prepares v, the state of a backup, to replace now by [View.Over]. Each instance in
// pictures fetches its picture before it starts. An empty picture stands for data that the backup
// lacks: that instance is stopped, unless the cluster has data of it.
func (v *View) FromBackup(now *View, pictures map[api.Ref]string, at time.Time) *View {
	generation := max(v.index, now.index) + generationGap
	t := txn{data: followData(v.onNodesOf(now, generation), now, at), at: v.index}
	for have := range t.instances.all() {
		picture, hadData := pictures[have.Ref()]
		s, _ := t.services.get(have.Service)
		switch {
		case picture != "":
			t.setInstance(t.fromBackup(have, picture, generation))
		case hadData && (have.DataAt() == "" || !have.HasData(s.spec)):
			i := *have
			i.Desired = api.DesiredStopped
			t.setInstance(&i)
		}
	}
	if v.clusterID == now.clusterID { // revoked tokens stay revoked
		t.tokens = now.tokens
	}
	for token := range now.tokens.all() {
		t.tokens = t.tokens.put(token)
	}
	for b := range now.bundles.all() {
		t.bundles = t.bundles.put(b)
	}
	t.sealed, t.joinTokens = now.sealed, now.joinTokens
	t.clusterID = "backup" // Over must not lead the instances back to their present data
	t.stateVersion = max(t.stateVersion, needs(&RestoreData{}))
	return newView(t.data)
}

// onNodesOf returns v with the nodes of now, and with nothing placed. A pin follows the name of its
// node, or ends.
func (v *View) onNodesOf(now *View, generation uint64) data {
	named := map[string]string{}
	for n := range now.Nodes() {
		named[n.Name] = n.ID
	}
	d := v.data
	for have := range v.instances.all() {
		i := placedLike(have, &api.Instance{Generation: generation, Observed: have.Observed})
		i.Unfit, i.Pin = nil, ""
		if n, ok := v.Node(have.Pin); ok {
			i.Pin = named[n.Name]
		}
		d.setInstance(i)
	}
	d.nodes, d.remains = nodesByID.tree(), remainsByRef.tree()
	for n := range now.Nodes() {
		d.setNode(n)
	}
	return d
}
