package state

import (
	"cmp"
	"slices"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// Remains are what a removed instance has left. They belong to its name: the next instance of that
// name goes on with the data, and waits for the end of a program that must never run twice.
type Remains struct {
	Service   string    `json:"service"`
	ID        string    `json:"id"`
	Node      string    `json:"node"` // id of the node that has its data; empty for none
	RemovedAt time.Time `json:"removed_at"`
	// Ending is where its program may still run, see [api.Instance].
	Ending *api.Previous `json:"ending,omitempty"`
}

// Ref returns the name that the data belong to.
func (r *Remains) Ref() api.Ref { return api.Ref{Service: r.Service, ID: r.ID} }

// maxRemains bounds how many names are remembered. Beyond it the oldest tenth is forgotten; the
// data stay on disk as leftovers.
const maxRemains = 100_000

var remainsByRef = &order[api.Ref, *Remains]{(*Remains).Ref, compareRefs}

// Remains returns what the last instance of a name has left. There is nothing while the name has
// an instance.
func (v *View) Remains(ref api.Ref) (*Remains, bool) { return v.remains.get(ref) }

// ForgetData makes names forget data that were removed from nodes.
type ForgetData struct {
	Data []DataAt `json:"data"`
}

// DataAt is what a name has on a node.
type DataAt struct {
	Ref  api.Ref `json:"ref"`
	Node string  `json:"node"`
}

// apply returns how many names had data there.
func (c *ForgetData) apply(t *txn) (any, error) {
	forgotten := 0
	for _, d := range c.Data {
		have, ok := t.remains.get(d.Ref)
		if !ok || have.Node != d.Node || d.Node == "" {
			continue
		}
		if have.Ending == nil {
			t.remains = t.remains.delete(d.Ref)
		} else {
			left := *have
			left.Node = ""
			t.remains = t.remains.put(&left)
		}
		t.changed = true
		forgotten++
	}
	return forgotten, nil
}

// keepRemains notes where a removed instance has its data, and where its program may still be
// ending if it must never run twice.
func (t *txn) keepRemains(i *api.Instance) {
	s, ok := t.services.get(i.Service)
	if !t.remember || !ok {
		return
	}
	r := &Remains{Service: s.spec.Name, ID: i.ID, RemovedAt: t.now, Ending: t.ending(i)}
	if i.HasData(s.spec) {
		r.Node = t.nodeID(i.DataAt())
	}
	if r.Node == "" && r.Ending == nil { // no data, or an older ten removed their node
		return
	}
	t.remains = t.remains.put(r)
	if t.remains.len > maxRemains {
		t.forgetOldest()
	}
}

// ending returns where the program of an instance may still run when the instance is about to
// start elsewhere; nil if it may run twice, or runs nowhere. The instance does not start on its new
// node before that node has its data and the old program has ended.
func (t *txn) ending(i *api.Instance) *api.Previous {
	s, ok := t.services.get(i.Service)
	if !ok || s.spec.Disconnect() != api.DisconnectStop {
		return nil
	}
	at := i.DataAt()
	if i.DataNode == api.DataNone {
		at = i.Node
	}
	switch {
	case i.Ending != nil:
		return i.Ending
	case at == "":
		return nil
	default:
		return &api.Previous{Node: t.nodeID(at), Generation: i.Generation}
	}
}

// endedWithin is how long a name with only an ending program is kept as if it had data. By then the
// program has ended.
const endedWithin = 24 * time.Hour

func (t *txn) forgetOldest() {
	worth := func(r *Remains) int {
		if r.Node == "" && t.now.Sub(r.RemovedAt) > endedWithin {
			return 0
		}
		return 1
	}
	oldest := slices.SortedFunc(t.remains.all(), func(a, b *Remains) int {
		return cmp.Or(worth(a)-worth(b), a.RemovedAt.Compare(b.RemovedAt), compareRefs(a.Ref(), b.Ref()))
	})
	for _, r := range oldest[:maxRemains/10] {
		t.remains = t.remains.delete(r.Ref())
	}
}

// takeRemains returns what a new instance takes over from the last one of its name: where the data
// are, and where the program may still run. With fresh it starts without the data, whatever its node
// has. Its generations are higher than those of the last one, so that no node confuses the two.
func (t *txn) takeRemains(ref api.Ref, fresh bool) *api.Instance {
	i := &api.Instance{}
	if have, ok := t.remains.get(ref); ok {
		t.remains = t.remains.delete(ref)
		s, known := t.services.get(ref.Service)
		if known && s.spec.Persist() && !fresh {
			i.DataNode = have.Node
		}
		if known && s.spec.Disconnect() == api.DisconnectStop {
			i.Ending = unlessAt(i.DataNode, have.Ending)
		}
	}
	if fresh {
		i.DataNode = api.DataNone
	}
	if i.DataNode != "" || i.Ending != nil {
		i.Generation = t.at
	}
	return i
}

// unlessAt returns where a program is ending, nil if that is the node with the data: that node
// hands out the data only once nothing runs there.
func unlessAt(dataNode string, ending *api.Previous) *api.Previous {
	if ending != nil && ending.Node == dataNode {
		return nil
	}
	return ending
}

// Adopt makes an instance go on with the data that it has on another node. Its present data are set
// aside once the others have arrived.
type Adopt struct {
	Ref  api.Ref `json:"ref"`
	Node string  `json:"node"` // has the data
}

func (c *Adopt) apply(t *txn) (any, error) {
	have, ok := t.listed(c.Ref)
	if !ok {
		return nil, notFound("instance", c.Ref.String())
	}
	if _, ok := t.nodes.get(c.Node); !ok {
		return nil, notFound("node", c.Node)
	}
	switch {
	case have.Previous != nil:
		return nil, api.Errorf(api.CodeConflict, "adopt data of %s: it is moving to another node", c.Ref)
	case have.DataAt() == c.Node:
		return nil, api.Errorf(api.CodeConflict, "adopt data of %s: it has those of that node", c.Ref)
	}
	i := *have
	i.DataNode, i.Generation = c.Node, have.Generation+1
	i.Ending = unlessAt(c.Node, t.ending(have))
	if i.Observed = have.Observed.Clone(); i.Observed != nil {
		i.Observed.NoData = false // that was about the present data
		if i.DataNode == i.Node {
			i.DataNode = ""
		}
	}
	t.storeInstance(&i)
	return &i, nil
}
