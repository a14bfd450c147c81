package replicas

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/internal/within"
	"github.com/tenement-fleet/tenement/runtime/chunks"
	"github.com/tenement-fleet/tenement/runtime/replica"
	"github.com/tenement-fleet/tenement/server/peering"
)

const (
	pinPrefix = "replica-"
	// keepFree is the space that replicas leave to the node's own instances.
	keepFree = 512 * api.MiB
	// recordWithin is how long a pin waits for its record.
	recordWithin = 5 * time.Minute
	cleanEvery   = 5 * time.Minute
	verifyEvery  = 24 * time.Hour
	reportMost   = 1000
)

func pinOf(picture string) string { return pinPrefix + strings.TrimPrefix(picture, api.DigestPrefix) }

// Receive implements peering.Replicas.
func (k *Keeper) Receive(ctx context.Context, stream io.Reader) error {
	return k.chunks.PutStream(ctx, stream, chunks.Limits{KeepFree: keepFree})
}

// Chunk implements peering.Replicas.
func (k *Keeper) Chunk(id chunks.ID) ([]byte, error) { return k.chunks.Get(id) }

// Hold implements peering.Replicas.
func (k *Keeper) Hold(ctx context.Context, ref api.Ref, picture chunks.ID) error {
	k.pinning.RLock()
	defer k.pinning.RUnlock()
	p, err := replica.Open(ctx, picture, k.source(nil))
	if err == nil {
		err = k.chunks.Pin(pinOf(picture.String()), p.Chunks())
	}
	if errors.Is(err, chunks.ErrMissing) {
		return api.Errorf(api.CodeNotFound, "hold replica: %w", err)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.held[peering.Picture{Ref: ref, ID: picture}] = k.cfg.Now()
	return err
}

// source reads each chunk here, or else from the first holder that has it.
func (k *Keeper) source(holders []*api.Node) replica.SourceFunc {
	return func(ctx context.Context, id chunks.ID) ([]byte, error) {
		content, err := k.chunks.Get(id)
		for _, n := range holders {
			if err != nil && n.ID != k.cfg.State.ID() && n.Reachable() {
				err = k.call(ctx, n.ID, func(ctx context.Context) (err error) {
					content, err = k.cfg.Calls.Client.FetchReplicaChunk(ctx, n.ID, id)
					return err
				})
			}
		}
		return content, err
	}
}

// failure is why an instance could not fetch its data.
type failure struct {
	generation uint64
	err        error
}

func (f failure) holdsUp(in *api.Instance) bool {
	return f.err != nil && f.generation == in.Generation && in.DataNode != ""
}

var errBadReplica = errors.New("restore replica")

func (f failure) badReplica(in *api.Instance) bool {
	return f.holdsUp(in) && errors.Is(f.err, errBadReplica)
}

// FetchFailed makes err a problem until the instance has its data, or is placed anew.
func (k *Keeper) FetchFailed(in *api.Instance, err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.stuck[in.Ref()] = failure{in.Generation, err}
}

// Restore fills the empty directory dir from the replica of in, an instance of v, and records that.
func (k *Keeper) Restore(ctx context.Context, v *state.View, in *api.Instance, dir string) error {
	r, from := recordOf(v, in.Ref()), k.source(v.Holders(in))
	id, err := chunks.ParseID(r.Picture)
	if err != nil {
		return err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close() //nolint:errcheck // the caller syncs what is in it
	p, err := replica.Open(ctx, id, from)
	if err == nil {
		err = replica.Restore(ctx, p, from, root, replica.RestoreOptions{Room: k.cfg.Room})
	}
	if err != nil {
		err = fmt.Errorf("%w: %w; if this lasts, start the lost server again, or use 'ten restore %s' or 'ten storage adopt'", errBadReplica, err, in.Ref())
		k.FetchFailed(in, err)
		return err
	}
	r.Failover = &api.Failover{At: k.cfg.Now().UTC(), Node: in.DataNode, TakenAt: r.TakenAt, Overdue: r.Overdue}
	if n, ok := v.Node(in.DataNode); ok {
		r.Failover.From = n.Name
	}
	if err := k.report(ctx, in, r); err != nil {
		return err
	}
	k.cfg.Logger.Warn("an instance goes on from a replica", "instance", in.Ref(), "former_node", cmp.Or(r.Failover.From, in.DataNode), "taken_at", r.TakenAt, "overdue", r.Overdue)
	return nil
}

func (k *Keeper) keepClean(ctx context.Context) {
	for verified := k.opened; ctx.Err() == nil; within.Pause(ctx, cleanEvery) {
		if _, err := os.Lstat(k.cfg.Dir); err != nil && !inUse(k.cfg.State.View()) {
			continue
		}
		var err error
		if k.cfg.Now().Sub(verified) >= verifyEvery {
			verified = k.cfg.Now()
			_, err = k.chunks.Verify(ctx)
		}
		if err = errors.Join(err, k.clean(ctx)); err != nil && ctx.Err() == nil {
			k.cfg.Logger.Warn("replicas could not be checked and cleaned up", "error", err)
		}
	}
}

// clean removes what no record needs, and reports incomplete replicas. A node that is behind or cut
// off does neither.
func (k *Keeper) clean(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, cleanEvery)
	defer cancel()
	v, err := k.drop(ctx, api.Ref{})
	if v == nil {
		return err
	}
	var damaged []state.ReplicaReport
	for r := range v.Replicas() {
		if slices.Contains(r.Nodes, k.cfg.State.ID()) && canResend(v, r.Ref()) && !k.chunks.Complete(pinOf(r.Picture)) {
			damaged = append(damaged, state.ReplicaReport{Replica: *r, Damaged: true})
		}
	}
	for batch := range slices.Chunk(damaged, reportMost) {
		k.cfg.Logger.Warn("replicas on this server are damaged, and will be sent again", "count", len(batch))
		err = errors.Join(err, k.cfg.State.ReportReplicas(ctx, batch))
	}
	k.mu.Lock()
	maps.DeleteFunc(k.stuck, func(ref api.Ref, f failure) bool { in, ok := v.Instance(ref); return !ok || !f.holdsUp(in) })
	k.mu.Unlock()
	_, sweepErr := k.chunks.Sweep(ctx)
	return errors.Join(err, sweepErr, k.removeBases(v))
}

// canResend reports whether the node with an instance's data is up. Otherwise a damaged replica may be
// all that is left.
func canResend(v *state.View, ref api.Ref) bool {
	in, ok := v.Instance(ref)
	if !ok {
		return false
	}
	n, ok := v.Node(in.DataAt())
	return ok && n.Reachable()
}

// Remove deletes the replicas of a removed instance from this node's disk.
func (k *Keeper) Remove(ctx context.Context, ref api.Ref) error {
	if pins, _ := k.chunks.Pins(pinPrefix); len(pins) == 0 { // clean logs why they can't be listed
		return nil
	}
	_, err := k.drop(ctx, ref)
	return err
}

// drop removes the pictures that are in no record and wait for none. Those of a removed instance need not
// wait. It returns the newest state, or nil if there is no leader.
func (k *Keeper) drop(ctx context.Context, removed api.Ref) (*state.View, error) {
	unlock, err := k.dropping.Lock(ctx, struct{}{})
	if err != nil {
		return nil, err
	}
	defer unlock()
	now := k.cfg.Now()
	v, err := k.cfg.State.ConsistentView(ctx)
	if err != nil {
		return nil, err
	}
	_, again := v.Instance(removed)
	k.pinning.Lock()
	defer k.pinning.Unlock()
	needed := map[string]bool{}
	for r := range v.Replicas() {
		if slices.Contains(r.Nodes, k.cfg.State.ID()) {
			needed[pinOf(r.Picture)] = true
		}
	}
	k.mu.Lock()
	maps.DeleteFunc(k.held, func(p peering.Picture, at time.Time) bool {
		return now.Sub(at) > recordWithin || p.Ref == removed && !again && at.Before(now)
	})
	for p := range k.held {
		needed[pinOf(p.ID.String())] = true
	}
	k.mu.Unlock()
	if now.Sub(k.opened) > recordWithin {
		k.inherited = nil
	}
	for _, pin := range k.inherited {
		needed[pin] = true
	}
	pins, err := k.chunks.Pins(pinPrefix)
	if pins = slices.DeleteFunc(pins, func(pin string) bool { return needed[pin] }); len(pins) == 0 {
		return v, err
	}
	return v, errors.Join(err, k.chunks.Drop(pins))
}

// removeBases removes the page hashes of instances that this node no longer replicates.
func (k *Keeper) removeBases(v *state.View) (err error) {
	entries, _ := os.ReadDir(k.basePath("")) // there may be none
	for _, e := range entries {
		ref, foreign := api.ParseRef(e.Name())
		if _, _, ok := k.owned(v, ref); !ok && foreign == nil {
			err = errors.Join(err, os.Remove(k.basePath(e.Name())))
		}
	}
	return err
}
