package state

import (
	"iter"
	"strings"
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
	// Cancel calls off the restore that the instance waits for, if it waits for one.
	Cancel bool `json:"cancel,omitempty"`
}

func (c *RestoreData) apply(t *txn) (any, error) {
	have, ok := t.listed(c.Ref)
	if !ok && c.Create == nil {
		return nil, notFound("instance", c.Ref.String())
	}
	if ok && c.Cancel {
		return t.cancelRestore(have), nil
	}
	var present string
	if ok {
		present = presentData(have)
	} else {
		if left, ok := t.remains.get(c.Ref); ok {
			present = left.Node
		}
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
	i := t.fromBackup(have, c.Picture, present, have.Generation+1)
	t.storeInstance(i)
	return i, nil
}

// presentData returns the node with the data that a restore would replace; "" for none.
func presentData(i *api.Instance) string {
	_, node, _ := strings.Cut(i.DataNode, "@")
	if _, restoring := api.BackupPicture(i.DataNode); restoring || i.DataNode == api.DataNone {
		return node
	}
	return i.DataAt()
}

// CanGoOn reports whether an instance has data to go on with if its restore is called off.
func (v *View) CanGoOn(i *api.Instance) bool {
	_, ok := v.nodes.get(presentData(i))
	return ok
}

// cancelRestore leads an instance back to its present data. An instance without any is stopped,
// because it must not serve as if it had never had data.
func (t *txn) cancelRestore(have *api.Instance) *api.Instance {
	if _, restoring := api.BackupPicture(have.DataNode); !restoring {
		return have
	}
	i := *have
	i.DataNode, i.Generation = presentData(have), have.Generation+1
	if _, ok := t.nodes.get(i.DataNode); !ok {
		i.DataNode, i.Desired, i.Revision = api.DataNone, api.DesiredStopped, t.at
	}
	i.Ending = unlessAt(i.DataNode, have.Ending)
	if i.DataNode == i.Node && i.Observed != nil {
		i.DataNode = ""
	}
	t.storeInstance(&i)
	return &i
}

// fromBackup returns a copy of an instance that fetches a picture before its next start. Its DataNode
// remembers the node with the present data, because the instance may move while it waits.
func (t *txn) fromBackup(have *api.Instance, picture, present string, generation uint64) *api.Instance {
	i := *have
	i.DataNode, i.Generation = api.DataInBackup+picture, generation
	if present != "" {
		i.DataNode += "@" + present
	}
	i.Previous, i.Ending = nil, t.ending(have)
	if i.Observed = have.Observed.Clone(); i.Observed != nil {
		i.Observed.NoData = false // that was about the present data
	}
	return &i
}

// AwaitingBackup yields the instances that wait for a picture from a backup.
func (v *View) AwaitingBackup() iter.Seq[*api.Instance] {
	return func(yield func(*api.Instance) bool) {
		for i := range v.moving.all() {
			if _, ok := api.BackupPicture(i.DataNode); ok && !yield(i) {
				return
			}
		}
	}
}

// Restoring counts the instances of [View.AwaitingBackup].
func (v *View) Restoring() (n int) {
	for range v.AwaitingBackup() {
		n++
	}
	return n
}

// generationGap is more than the placements that can happen while a restore is prepared, and less
// than what the restore adds to the index.
const generationGap = 1 << 19

// FromBackup prepares v, the state of a backup, to replace now by [View.Over]. Each instance in
// pictures fetches its picture before it starts. An empty picture stands for data that the backup
// lacks: that instance is stopped, unless the cluster has data of it. The sealed value note
// changes in the same step.
func (v *View) FromBackup(now *View, pictures map[api.Ref]string, note PutSealed, at time.Time) *View {
	generation := max(v.index, now.index) + generationGap
	t := txn{data: followData(v.onNodesOf(now, generation), now, at), at: v.index}
	for have := range t.instances.all() {
		picture, hadData := pictures[have.Ref()]
		s, _ := t.services.get(have.Service)
		switch {
		case picture != "":
			t.setInstance(t.fromBackup(have, picture, presentData(have), generation))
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
	t.sealed = now.sealed.put(&Sealed{Name: note.Name, Value: note.Value, SecretID: note.SecretID, Revision: generation, UpdatedAt: at})
	t.joinTokens = now.joinTokens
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
