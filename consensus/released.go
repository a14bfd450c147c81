package consensus

import (
	"context"
	"io"
)

// SnapshotSave is the released form of [Node.SaveSnapshot].
//
// Deprecated: use SaveSnapshot.
func (n *Node) SnapshotSave(ctx context.Context, w io.Writer) (SnapshotHeader, error) {
	h, err := n.saveSnapshot(ctx, w)
	return SnapshotHeader(h), err
}

// SnapshotRestore is the released form of [Node.RestoreSnapshot].
//
// Deprecated: use RestoreSnapshot.
func (n *Node) SnapshotRestore(ctx context.Context, r io.Reader, force bool) (SnapshotHeader, error) {
	h, err := n.restoreSnapshot(ctx, r, force)
	return SnapshotHeader(h), err
}
