package peering

import (
	"context"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/chunks"
)

// Backups is this node's part in backups.
type Backups interface {
	// Write puts pictures of this node's instances into the repository.
	Write(ctx context.Context, order BackupOrder) (BackupWritten, error)
	// LeadBackup and LeadRestore run on the leader.
	LeadBackup(ctx context.Context, req api.BackupRequest) (*api.Backup, error)
	LeadRestore(ctx context.Context, req api.RestoreRequest) (*api.RestoreResult, error)
}

// BackupOrder tells a node which of its instances to write.
type BackupOrder struct {
	Plan uint64 `json:"plan"` // its revision
	// Bases has each instance's picture in the newest backup; zero for none.
	Bases map[api.Ref]chunks.ID `json:"bases"`
	// Resume lets the node rely on the chunks that an interrupted backup has left.
	Resume bool `json:"resume,omitempty"`
}

// BackupWritten answers a [BackupOrder].
type BackupWritten map[api.Ref]BackupPicture

// BackupPicture is the outcome for one instance. It is zero for an instance without data.
type BackupPicture struct {
	ID    chunks.ID `json:"id,omitzero"`
	Size  int64     `json:"size,omitempty"`
	Sent  int64     `json:"sent,omitempty"`
	Error string    `json:"error,omitempty"`
}

// Backups and restores.
var (
	WriteBackup = atNode("POST /backups/write", nodes, func(ctx context.Context, r request, in BackupOrder) (BackupWritten, error) {
		return r.Backups.Write(ctx, in)
	})
	LeadBackup = atLeader("POST /backups", admins, func(ctx context.Context, r request, in api.BackupRequest) (*api.Backup, error) {
		return r.Backups.LeadBackup(ctx, in)
	})
	LeadRestore = atLeader("POST /backups/restore", admins, func(ctx context.Context, r request, in api.RestoreRequest) (*api.RestoreResult, error) {
		return r.Backups.LeadRestore(ctx, in)
	})
)
