package client

import (
	"context"
	"net/http"

	"github.com/tenement-fleet/tenement/api"
)

// BackupPlan returns the cluster's plan without its secrets, or [api.CodeNotFound].
func (c *Client) BackupPlan(ctx context.Context) (*api.BackupPlan, error) {
	return get[api.BackupPlan](ctx, c, "/api/backup")
}

// PutBackupPlan sets the plan. The server opens the repository first, and creates it if there is none.
// A put of what is stored already succeeds whatever ifMatch says, so it can be repeated.
func (c *Client) PutBackupPlan(ctx context.Context, p *api.BackupPlan, ifMatch *uint64) (*api.BackupPlan, error) {
	return call[api.BackupPlan](ctx, c, request{method: http.MethodPut, path: "/api/backup", body: p, ifMatch: ifMatch, again: true, slow: true})
}

// DeleteBackupPlan ends the backups. The repository stays as it is.
func (c *Client) DeleteBackupPlan(ctx context.Context, ifMatch *uint64) error {
	return c.remove(ctx, "/api/backup", nil, ifMatch)
}

// Backups lists the backups, oldest first. With "service:id" it lists those of that instance.
func (c *Client) Backups(ctx context.Context, instance string) ([]*api.Backup, error) {
	r := read("/api/backups", "instance", instance)
	r.slow = true
	return list[api.Backup](ctx, c, r)
}

// CreateBackup makes a backup now, and returns when it is written and checked.
func (c *Client) CreateBackup(ctx context.Context, r api.BackupRequest) (*api.Backup, error) {
	return call[api.Backup](ctx, c, request{method: http.MethodPost, path: "/api/backups", body: r, slow: true, patient: true})
}

// Restore begins a restore from a backup. The servers fetch the data afterwards.
func (c *Client) Restore(ctx context.Context, r api.RestoreRequest) (*api.RestoreResult, error) {
	return call[api.RestoreResult](ctx, c, request{method: http.MethodPost, path: "/api/restore", body: r, slow: true, patient: true})
}
