package httpapi

import (
	"context"

	"github.com/tenement-fleet/tenement/api"
)

// fakeBackups agrees to everything. Package servertest tests the real ones.
type fakeBackups struct{}

func (fakeBackups) Plan() (*api.BackupPlan, error) {
	return &api.BackupPlan{To: "/b", Revision: 1}, nil
}

func (f fakeBackups) PutPlan(context.Context, api.BackupPlan, *uint64) (*api.BackupPlan, error) {
	return f.Plan()
}

func (fakeBackups) DeletePlan(context.Context, *uint64) error { return nil }

func (fakeBackups) List(context.Context, *api.Ref) ([]api.Backup, error) { return []api.Backup{}, nil }

func (fakeBackups) Backup(context.Context, api.BackupRequest) (*api.Backup, error) {
	return &api.Backup{}, nil
}

func (fakeBackups) Restore(context.Context, api.RestoreRequest) (*api.RestoreResult, error) {
	return &api.RestoreResult{}, nil
}
