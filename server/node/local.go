package node

import (
	"context"
	"fmt"
	"path"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/agent"
	"github.com/tenement-fleet/tenement/runtime/storage"
	"github.com/tenement-fleet/tenement/server/peering"
)

// local implements peering.Runtime and peering.Storage: the instances and the disk of this node.
type local struct {
	*agent.Agent
	node     currentViewer
	storage  *storage.Store
	assigned func(yield func(api.Assignment) bool)
	now      func() time.Time
}

// StorageUsage implements peering.Runtime.
func (l local) StorageUsage(ctx context.Context, ref api.Ref) (api.Storage, error) {
	return l.storage.Usage(ctx, ref)
}

// Exec is an [api.ExecFunc]. The calling node may have heard of a new instance before this one.
func (l local) Exec(ctx context.Context, ref api.Ref, req api.ExecRequest, streams api.ExecStreams) (int, error) {
	if in, ok := l.node.View().Instance(ref); !ok || in.Node != l.node.ID() {
		if _, err := l.node.ConsistentView(ctx); err != nil {
			return 0, fmt.Errorf("find instance %s: %w", ref, err)
		}
	}
	return l.Agent.Exec(ctx, ref, req, streams)
}

// measureAtOnce is how many data directories are measured at the same time.
const measureAtOnce = 4

// Usages implements peering.Storage.
func (l local) Usages(ctx context.Context) ([]api.Storage, error) {
	var refs []api.Ref
	for a := range l.assigned {
		refs = append(refs, a.Instance.Ref())
	}
	out := make([]api.Storage, len(refs))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(measureAtOnce)
	for i, ref := range refs {
		g.Go(func() (err error) {
			out[i], err = l.storage.Usage(ctx, ref)
			out[i].Node = l.node.ID()
			return err
		})
	}
	return out, g.Wait()
}

// claim is a storage.Claim. After a move, it keeps the old copy until the cluster knows that the new
// node has it.
func (l local) claim(ref api.Ref) (reason string, busy bool) {
	v, self := l.node.View(), l.node.ID()
	in, ok := v.Instance(ref)
	_, isService := v.Service(ref.Service)
	switch {
	case !l.AtRest(ref), ref.Service == "provider" && !isService: // where packages of the provider are put
		return "", true
	case !ok:
		if left, any := v.Remains(ref); any && left.Node == self {
			return "its instance was removed; a new one of that name goes on with it", false
		}
		return "its instance was removed", false
	case in.Node == self, in.Node == "", in.DataNode == self, in.Previous != nil && in.Previous.Node == self:
		return "", false
	}
	name := in.Node
	if n, ok := v.Node(in.Node); ok {
		name = n.Name
	}
	if l.IsCopy(ref) {
		return "a copy: its instance has gone on with the same data on node " + name, false
	}
	return "its instance goes on without it on node " + name, false
}

// awaitCurrentState waits until this node has every acknowledged write. In an older state, a new
// instance's data would look like a leftover.
func (l local) awaitCurrentState(ctx context.Context) error {
	if _, err := l.node.ConsistentView(ctx); err != nil {
		return fmt.Errorf("find out which data are nobody's: %w", err)
	}
	return nil
}

// Leftovers implements peering.Storage.
func (l local) Leftovers(ctx context.Context) ([]api.Leftover, error) {
	if err := l.awaitCurrentState(ctx); err != nil {
		return nil, err
	}
	found, err := l.storage.Leftovers(ctx, l.claim)
	v := l.node.View()
	for i := range found {
		f := &found[i]
		f.Node = l.node.ID()
		parent, name := path.Split(f.Path)
		id, beside, _ := strings.Cut(name, ".")
		ref := api.Ref{Service: path.Base(parent), ID: id}
		_, lives := v.Instance(ref)
		// An old copy is precious too: this node can't know that the new one still exists.
		f.Precious = lives && (beside == "" || strings.HasPrefix(beside, "outdated"))
		if in := path.Dir(path.Clean(parent)); in == "." || path.Base(in) == "snapshots" {
			f.Instance = ref.String()
		}
	}
	return found, err
}

// RemoveLeftovers implements peering.Storage.
func (l local) RemoveLeftovers(ctx context.Context, given []api.Leftover) ([]api.Leftover, error) {
	if err := l.awaitCurrentState(ctx); err != nil {
		return nil, err
	}
	return l.storage.RemoveLeftovers(ctx, l.claim, given)
}

// Snapshots implements peering.Storage.
func (l local) Snapshots(_ context.Context, ref api.Ref) ([]api.DataSnapshot, error) {
	return l.storage.Snapshots(ref)
}

// CreateSnapshot implements peering.Storage.
func (l local) CreateSnapshot(ctx context.Context, ref api.Ref, name string) (made api.DataSnapshot, err error) {
	err = l.withDataAtRest(ctx, ref, func(*api.Service) error {
		made, err = l.storage.CreateSnapshot(ctx, ref, name, l.now().UTC())
		return err
	})
	return made, err
}

// RestoreData implements peering.Storage.
func (l local) RestoreData(ctx context.Context, ref api.Ref, name string) error {
	return l.withDataAtRest(ctx, ref, func(svc *api.Service) error { return l.storage.RestoreSnapshot(ctx, ref, name, svc) })
}

// RemoveSnapshot implements peering.Storage.
func (l local) RemoveSnapshot(_ context.Context, ref api.Ref, name string) error {
	return l.storage.RemoveSnapshot(ref, name)
}

// withDataAtRest calls f while an instance's data are here and its program is stopped.
func (l local) withDataAtRest(ctx context.Context, ref api.Ref, f func(*api.Service) error) error {
	return l.WhileAtRest(ctx, ref, func() error {
		v := l.node.View()
		in, ok := v.Instance(ref)
		svc, known := v.Service(ref.Service)
		switch {
		case !ok || !known:
			return api.Errorf(api.CodeNotFound, "find instance %s: there is none", ref)
		case in.Node != l.node.ID() || in.DataNode != "" && in.DataNode != in.Node || in.Previous != nil:
			return api.Errorf(api.CodeConflict, "work on the data of %s: it is moving to another node", ref)
		}
		return f(svc)
	})
}

// OfferData implements peering.Storage.
func (l local) OfferData(ctx context.Context, ref api.Ref, path string) error {
	here := storage.Name(ref)
	in, ok := l.node.View().Instance(ref)
	if ok && in.Node == "" && in.DataNode == l.node.ID() { // it was just made, and is about to come here
		if _, _, err := peering.AwaitOwner(ctx, l.node, ref); err != nil {
			return err
		}
		in, ok = l.node.View().Instance(ref)
	}
	switch {
	case !ok:
		return api.Errorf(api.CodeNotFound, "find instance %s: there is none", ref)
	case path == here:
		return l.storage.Has(ref)
	case in.Node == l.node.ID():
		return l.withDataAtRest(ctx, ref, func(*api.Service) error { return l.storage.TakeAside(ctx, ref, path) })
	case in.DataNode == l.node.ID() || !l.AtRest(ref):
		return api.Errorf(api.CodeConflict, "take data of %s from %s: it is just moving away from there", ref, path)
	}
	if err := l.Unsent(ref); err != nil {
		return err
	}
	return l.storage.TakeAside(ctx, ref, path)
}

// endLook is the time between two checks whether a removed instance has ended.
const endLook = 50 * time.Millisecond

// RemoveData implements peering.Storage.
func (l local) RemoveData(ctx context.Context, ref api.Ref) ([]api.Leftover, error) {
	for {
		v := l.node.View()
		if _, lives := v.Instance(ref); !lives && l.AtRest(ref) {
			return l.RemoveLeftovers(ctx, l.storage.Of(ref))
		}
		select {
		case <-v.Changed():
		case <-time.After(endLook):
		case <-ctx.Done():
			return nil, api.Errorf(api.CodeTimeout, "remove data of %s: it has not ended: %w", ref, context.Cause(ctx))
		}
	}
}
