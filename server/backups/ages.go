package backups

import (
	"context"
	"fmt"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/backup"
)

const (
	lockAges = "ages" // taken before all others
	agesWait = 10 * time.Second
)

// AddTo adds the newest backup of each instance with data. It asks the repository, because only
// that knows what can be restored.
func (k *Keeper) AddTo(ctx context.Context, all []api.Storage) {
	v := k.cfg.State.View()
	if _, err := k.planIn(v); api.CodeOf(err) == api.CodeNotFound {
		return
	}
	entries, err := k.newestEntries(ctx)
	times, problem := make(map[string]time.Time, len(entries)), ""
	if err != nil {
		problem = err.Error()
	}
	for _, e := range entries {
		times[e.Instance] = e.Time
	}
	for n := range all {
		ref := api.Ref{Service: all[n].Service, ID: all[n].ID}
		at, saved := times[ref.String()]
		if i, ok := v.Instance(ref); saved || ok && hasData(v, i) {
			all[n].Backup = &api.StorageBackup{TakenAt: at, Problem: problem}
		}
	}
}

// newestEntries returns the instances of the newest catalogue. A hanging mount ignores the context,
// so a goroutine reads. The lock allows only one, and Close waits for it.
func (k *Keeper) newestEntries(ctx context.Context) ([]backup.Entry, error) {
	ctx, cancel := context.WithTimeout(ctx, agesWait)
	defer cancel()
	var entries []backup.Entry
	read := func(ctx context.Context, _ api.BackupPlan, repo *backup.Repository) error {
		all, err := repo.List(ctx)
		if err != nil || len(all) == 0 {
			return err
		}
		c, err := repo.Read(ctx, all[len(all)-1])
		if err == nil {
			entries = c.Instances
		}
		return err
	}
	done := make(chan error, 1)
	go func() { done <- k.locked(ctx, lockAges, func() error { return k.use(ctx, read) }) }()
	select {
	case err := <-done:
		return entries, err
	case <-ctx.Done():
		return nil, fmt.Errorf("the repository did not answer within %s", agesWait)
	}
}
