package peering

import (
	"context"

	"github.com/tenement-fleet/tenement/api"
)

type fakeBackups struct{}

func (fakeBackups) Write(context.Context, BackupOrder) (BackupWritten, error) { return nil, nil }

func (fakeBackups) LeadBackup(context.Context, api.BackupRequest) (*api.Backup, error) {
	return &api.Backup{}, nil
}

func (fakeBackups) LeadRestore(context.Context, api.RestoreRequest) (*api.RestoreResult, error) {
	return &api.RestoreResult{}, nil
}
