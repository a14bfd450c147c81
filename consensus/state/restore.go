package state

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// restorer reads what View.WriteTo wrote, as strictly as commands are read.
type restorer struct {
	data
	lines  *bufio.Scanner
	parser instanceParser
	// read are the instances so far. Their trees are built when all are there.
	read []*api.Instance
}

func readSnapshot(from io.Reader) (data, error) {
	r := restorer{data: newData(), lines: bufio.NewScanner(from), parser: instanceParser{shared: map[string]string{}}}
	r.lines.Buffer(make([]byte, 64<<10), math.MaxInt)
	if err := r.readLines(); err != nil {
		return data{}, fmt.Errorf("read snapshot: %w: %w", ErrUnreadable, err)
	}
	return r.data, nil
}

// next returns a line, valid until the next call.
func (r *restorer) next() ([]byte, error) {
	if !r.lines.Scan() {
		return nil, cmp.Or(r.lines.Err(), io.ErrUnexpectedEOF)
	}
	return r.lines.Bytes(), nil
}

func (r *restorer) readLines() error {
	b, err := r.next()
	if err != nil {
		return fmt.Errorf("header: %w", err)
	}
	var h snapshotHeader
	if err := decodeStrict(b, &h); err != nil {
		return fmt.Errorf("header: %w", err)
	}
	if h.Format != snapshotFormat || h.Version != snapshotVersion || h.StateVersion > StateVersion {
		return fmt.Errorf("header: got %q version %d of state %d, want %q version %d of state %d at most",
			h.Format, h.Version, h.StateVersion, snapshotFormat, snapshotVersion, StateVersion)
	}
	r.index, r.clusterID, r.stateVersion = h.Index, h.ClusterID, h.StateVersion
	for n := 0; ; n++ {
		b, err := r.next()
		if err != nil {
			return fmt.Errorf("object %d: %w", n+1, err)
		}
		end, err := r.line(b)
		if err != nil {
			return fmt.Errorf("object %d: %w", n+1, err)
		}
		if end == nil {
			continue
		}
		if r.lines.Scan() || r.lines.Err() != nil {
			return errors.New("something follows its end")
		}
		return r.finish(n, end.Objects)
	}
}

// line reads an object, or the end.
func (r *restorer) line(b []byte) (*snapshotEnd, error) {
	if i, ok := r.parser.parse(b, `{"instance":`, "}"); ok {
		return nil, r.instance(i)
	}
	var l snapshotLine
	if err := decodeStrict(b, &l); err != nil {
		return nil, err
	}
	switch l {
	case snapshotLine{End: l.End}:
		if l.End == nil {
			return nil, errors.New("a line without an object")
		}
		return l.End, nil
	case snapshotLine{Run: l.Run}, snapshotLine{JobClock: l.JobClock}:
		return nil, r.readRun(&l)
	case snapshotLine{Instance: l.Instance}:
		return nil, r.instance(l.Instance)
	default:
		return nil, r.object(&l)
	}
}

func (r *restorer) object(l *snapshotLine) error {
	switch *l {
	case snapshotLine{Node: l.Node}:
		if l.Node.ID == "" {
			return errors.New("a node without id")
		}
		r.setNode(l.Node)
	case snapshotLine{Service: l.Service}:
		if l.Service.Name == "" {
			return errors.New("a service without name")
		}
		r.setService(l.Service, nil)
	case snapshotLine{Revision: l.Revision}:
		return r.revision(l.Revision)
	case snapshotLine{Ledger: l.Ledger}:
		return r.ledger(l.Ledger)
	case snapshotLine{Fleet: l.Fleet}:
		if _, ok := r.services.get(l.Fleet.Service); !ok || l.Fleet.Name == "" {
			return fmt.Errorf("fleet %s without name, or without its service before it", l.Fleet.Ref())
		}
		r.fleets = r.fleets.put(l.Fleet)
	case snapshotLine{Token: l.Token}:
		if l.Token.ID == "" {
			return errors.New("a token without id")
		}
		r.tokens = r.tokens.put(l.Token)
	case snapshotLine{JoinToken: l.JoinToken}:
		if l.JoinToken.ID == "" {
			return errors.New("a join token without id")
		}
		r.joinTokens = r.joinTokens.put(l.JoinToken)
	case snapshotLine{Bundle: l.Bundle}:
		r.bundles = r.bundles.put(l.Bundle)
	case snapshotLine{Secret: l.Secret}:
		r.secret = l.Secret
	case snapshotLine{Sealed: l.Sealed}:
		if l.Sealed.Name == "" {
			return errors.New("a sealed value without name")
		}
		r.sealed = r.sealed.put(l.Sealed)
	case snapshotLine{Route: l.Route}:
		if _, again := r.routes.get(l.Route.Name); again || l.Route.Name == "" {
			return errors.New("a route without name, or a second time")
		}
		return r.setRoute(l.Route)
	case snapshotLine{Replica: l.Replica}:
		r.replicas = r.replicas.put(l.Replica)
	case snapshotLine{Remains: l.Remains}:
		if l.Remains.ID == "" || l.Remains.Node == "" && l.Remains.Ending == nil {
			return errors.New("what an instance has left, without its id or node")
		}
		r.remains = r.remains.put(l.Remains)
	default:
		return errors.New("several objects on one line")
	}
	return nil
}

func (r *restorer) revision(k *api.Service) error {
	s, ok := r.services.get(k.Name)
	if !ok || k.Revision == 0 {
		return fmt.Errorf("a revision without number, or without its service %s before it", k.Name)
	}
	r.setService(s.spec, append(slices.Clone(s.revisions), k))
	return nil
}

func (r *restorer) ledger(l *ledger) error {
	if !r.setLedger(l) {
		return fmt.Errorf("a ledger without its service %s before it", l.Service)
	}
	return nil
}

func (r *restorer) instance(i *api.Instance) error {
	if _, ok := r.services.get(i.Service); !ok || i.ID == "" {
		return fmt.Errorf("instance %s without id, or without its service before it", i.Ref())
	}
	if _, ok := r.nodes.get(i.Node); !ok && i.Node != "" {
		return fmt.Errorf("instance %s on node %s, which is not before it", i.Ref(), i.Node)
	}
	if i.Previous != nil && i.Previous.Node == i.Node || i.DataNode != "" && i.DataNode == i.Node && i.Observed != nil {
		return fmt.Errorf("instance %s moves from its own node", i.Ref())
	}
	if n := len(r.read); n > 0 && compareRefs(r.read[n-1].Ref(), i.Ref()) >= 0 {
		return fmt.Errorf("instance %s after %s", i.Ref(), r.read[n-1].Ref())
	}
	r.compact(i)
	r.read = append(r.read, i)
	return nil
}

// finish builds what is derived from the instances, and checks the whole.
func (r *restorer) finish(lines, want int) error {
	r.instances = instancesByRef.build(r.read)
	byNode, perService := map[string][]*api.Instance{}, map[string]int{}
	for _, i := range r.read {
		byNode[i.Node] = append(byNode[i.Node], i)
		if counts(i) {
			perService[i.Service]++
		}
		r.indexInstance(i)
	}
	for name, n := range perService {
		r.count(name, n)
	}
	sorted := r.read[:0] // the same instances once more
	for _, id := range slices.Sorted(maps.Keys(byNode)) {
		r.countOn(id, len(byNode[id]))
		sorted = append(sorted, byNode[id]...)
	}
	r.byNode = instancesByNode.build(sorted)
	if got := r.objects(); got != want || got != lines {
		return fmt.Errorf("end: got %d objects on %d lines, want %d", got, lines, want)
	}
	return r.checkFleets()
}

// checkFleets returns an error unless each fleet has all its members and no others.
func (d *data) checkFleets() error {
	members := 0
	for f := range d.fleets.all() {
		for n := range f.Replicas {
			i, ok := d.listed(f.Member(n))
			if !ok || i.Fleet != f.Name || i.Source != api.SourceFleet || i.EffectiveWeight() != f.EffectiveWeight() {
				return fmt.Errorf("fleet %s without its member %s", f.Ref(), f.Member(n))
			}
		}
		if f.Replicas < 0 {
			return fmt.Errorf("fleet %s with %d replicas", f.Ref(), f.Replicas)
		}
		members += f.Replicas
	}
	for i := range d.instances.all() {
		if i.Fleet != "" && counts(i) {
			members--
		}
	}
	if members != 0 {
		return errors.New("instances are members of fleets that they are not part of")
	}
	return nil
}

// decodeStrict decodes b, which must hold one value without unknown fields.
func decodeStrict(b []byte, v any) error {
	dec := json.NewDecoder(bytes.NewReader(b))
	dec.DisallowUnknownFields()
	if err := dec.Decode(v); err != nil {
		return err
	}
	if _, err := dec.Token(); !errors.Is(err, io.EOF) {
		return errors.New("several values on one line")
	}
	return nil
}

// Portable returns v without the phase of the secret's rotation, which is of no use to another
// cluster, nor to this one later: see [View.Over].
func (v *View) Portable() *View {
	d := v.data
	d.secret = nil
	return newView(d)
}

// WithSealedVariables returns v with each secret variable of an instance replaced by the result of f.
func (v *View) WithSealedVariables(f func(ref api.Ref, name, stored string) string) *View {
	t := txn{data: v.data, at: v.index}
	for have := range v.instances.all() {
		if have.Settings == nil || len(have.Settings.Sealed) == 0 {
			continue
		}
		i := *have
		i.Settings = have.Settings.Clone()
		for name, stored := range have.Settings.Sealed {
			i.Settings.Sealed[name] = f(i.Ref(), name, stored)
		}
		t.setInstance(&i)
	}
	return newView(t.data)
}

// WithSealedOf returns v with those sealed values of now whose names are chosen.
func (v *View) WithSealedOf(now *View, chosen func(name string) bool) *View {
	d := v.data
	for s := range now.sealed.all() {
		if chosen(s.Name) {
			d.sealed = d.sealed.put(s)
		}
	}
	return newView(d)
}

// Over returns v, the state of a snapshot, as it is when it replaces now at the given index and
// time. The cluster keeps its id, its nodes and the phase of its secret's rotation. Nodes that
// only the snapshot has are down. Instances keep their present data.
func (v *View) Over(now *View, index uint64, at time.Time) (*View, error) {
	if have, used := now.MinStateVersion(), v.StateVersion(); have < used {
		return nil, api.Errorf(api.CodeConflict,
			"restore state: it is of version %d, a node of the cluster understands version %d: run a newer ten there, or remove it", used, have)
	}
	d := v.data
	d.clusterID, d.index, d.secret = now.clusterID, index, now.secret
	d.stateVersion = max(v.stateVersion, now.stateVersion)
	d.runs = v.runsOver(now, at)
	for n := range v.Nodes() {
		if _, ok := now.nodes.get(n.ID); !ok && n.Reachable() {
			gone := *n
			gone.Status, gone.StatusReason = api.NodeDown, "was no node of the cluster when a snapshot was restored"
			gone.StatusSince, gone.Deadline = at, at
			d.setNode(&gone)
		}
	}
	for n := range now.Nodes() {
		d.setNode(n)
	}
	d.replicas = replicasByRef.tree()
	if v.clusterID == now.clusterID {
		d = followData(d, now, at)
		d.keepReplicas(now)
	}
	return newView(d), nil
}

// followData returns the restored state d with the data and programs where they are now. A restore
// moves no files, so the snapshot's placement of an instance that has moved leads to an outdated copy.
func followData(d data, now *View, at time.Time) data {
	present := txn{data: now.data, now: at, remember: now.MinStateVersion() >= RememberVersion}
	t := txn{data: d, at: d.index}
	for i := range now.instances.all() {
		if saved, ok := d.instances.get(i.Ref()); ok {
			t.setInstance(placedLike(saved, i))
		} else {
			present.keepRemains(i) // the restore removes it
		}
	}
	for left := range present.remains.all() {
		t.stateVersion = max(t.stateVersion, RememberVersion)
		t.remains = t.remains.put(left)
		if saved, ok := d.instances.get(left.Ref()); ok {
			t.setInstance(placedLike(saved, t.takeRemains(left.Ref(), false)))
		}
	}
	return t.data
}

// placedLike returns a copy of saved with the placement and the last report of other.
func placedLike(saved, other *api.Instance) *api.Instance {
	i := *saved
	i.Node, i.Generation, i.Previous = other.Node, other.Generation, other.Previous
	i.DataNode, i.Ending, i.Observed = other.DataNode, other.Ending, other.Observed
	return &i
}
