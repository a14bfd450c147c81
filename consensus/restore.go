package consensus

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"

	"github.com/hashicorp/raft"
	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/snapshotfile"
	"github.com/tenement-fleet/tenement/consensus/state"
)

// SnapshotHeader says what a snapshot file is of.
type SnapshotHeader snapshotfile.Header

// SnapshotInfo is what [SnapshotInspect] finds in a snapshot file.
type SnapshotInfo struct {
	SnapshotHeader
	Services  int `json:"services"`
	Instances int `json:"instances"`
	Fleets    int `json:"fleets"`
	Nodes     int `json:"nodes"`
	Tokens    int `json:"tokens"`
}

// SnapshotInspect reads a snapshot file, all of it, and checks it.
func SnapshotInspect(r io.Reader) (SnapshotInfo, error) {
	h, v, err := snapshotfile.Read(r)
	if err != nil {
		return SnapshotInfo{}, err
	}
	return SnapshotInfo{
		SnapshotHeader: SnapshotHeader(h), Services: count(v.Services()), Instances: v.InstanceCount(""), Fleets: count(v.Fleets("")),
		Nodes: count(v.Nodes()), Tokens: count(v.Tokens()),
	}, nil
}

func count[T any](objects iter.Seq[T]) (n int) {
	for range objects {
		n++
	}
	return n
}

// SaveSnapshot writes everything that is committed to w, as a snapshot file.
func (n *Node) SaveSnapshot(ctx context.Context, w io.Writer) error {
	_, err := n.saveSnapshot(ctx, w)
	return err
}

func (n *Node) saveSnapshot(ctx context.Context, w io.Writer) (h snapshotfile.Header, err error) {
	v, err := n.ConsistentView(ctx)
	if err == nil {
		if n.cfg.Export != nil {
			v = n.cfg.Export(v)
		}
		h, err = snapshotfile.Write(w, v, n.id.ID, n.cfg.Now())
	}
	if err != nil {
		return h, fmt.Errorf("save snapshot: %w", err)
	}
	return h, nil
}

// RestoreSnapshot makes the state of the whole cluster what a snapshot file holds. Only
// the leader can. Everything that was written since the snapshot is lost, but for what the
// cluster is: its nodes and its secret. The index goes on from where it is, for clients wait
// for higher ones. The snapshot of another cluster is refused unless forced; its state
// becomes this cluster's then.
func (n *Node) RestoreSnapshot(ctx context.Context, r io.Reader, force bool) error {
	_, err := n.restoreSnapshot(ctx, r, force)
	return err
}

func (n *Node) restoreSnapshot(ctx context.Context, r io.Reader, force bool) (h snapshotfile.Header, err error) {
	if !n.IsLeader() {
		return h, errNotLeader
	}
	h, v, err := snapshotfile.Read(r)
	if err != nil {
		return h, fmt.Errorf("restore snapshot: %w", err)
	}
	if h.ClusterID != n.id.ClusterID && !force {
		return h, api.Errorf(api.CodeConflict, "restore snapshot: it is of cluster %s, this is cluster %s: force it if that is meant", h.ClusterID, n.id.ClusterID)
	}
	if n.cfg.Import != nil {
		v = n.cfg.Import(v)
	}
	now := n.View()
	// What is written until Raft takes it up counts on by less than the gap.
	v, err = v.Over(now, max(v.Index(), now.Index())+restoreGap, n.cfg.Now().UTC())
	if err == nil {
		err = n.restore(ctx, v)
	}
	if err != nil {
		return h, fmt.Errorf("restore snapshot: %w", err)
	}
	return h, nil
}

// restoreGap is more than the writes that may be pending.
const restoreGap = 1 << 20

// restore has Raft replace the state by v.
func (n *Node) restore(ctx context.Context, v *state.View) error {
	temp, err := os.CreateTemp(n.raftDir(), "restore-*")
	if err != nil {
		return err
	}
	defer func() {
		if err := errors.Join(temp.Close(), os.Remove(temp.Name())); err != nil {
			n.cfg.Logger.Warn("could not remove the copy of a restored snapshot", "error", err)
		}
	}()
	size, err := v.WriteTo(temp) // Raft wants to know it
	if err != nil {
		return err
	}
	if _, err := temp.Seek(0, io.SeekStart); err != nil {
		return err
	}
	// A leader that is cut off would replace its own state alone, and not be told.
	if err := n.stillLeads(ctx, n.leadsIn()); err != nil {
		return err
	}
	meta := &raft.SnapshotMeta{Version: raft.SnapshotVersionMax, Index: 1, Term: 1, Size: size}
	return n.call(ctx, func() error {
		n.restoring.Store(true)
		defer n.restoring.Store(false)
		_, before := n.fsm.position()
		err := n.raft.Restore(meta, temp, 0) // a time-out would be one for all of it
		_, after := n.fsm.position()
		if err != nil && !errors.Is(err, raft.ErrRaftShutdown) && after != before {
			// The hole in this log is for followers: with it this node can't become one.
			n.latch.Trip(fmt.Errorf("restore snapshot: the others may not have it: start again to find out: %w", err))
		}
		return err
	})
}
