// Package backups keeps a cluster's state and data outside its servers, and brings them back. The
// leader runs a backup, and each server writes its own instances. DESIGN.md says why.
package backups

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus"
	"github.com/tenement-fleet/tenement/consensus/sealed"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/internal/keylock"
	"github.com/tenement-fleet/tenement/runtime/backup"
	"github.com/tenement-fleet/tenement/runtime/replica"
	"github.com/tenement-fleet/tenement/runtime/storage"
	"github.com/tenement-fleet/tenement/server/bundles"
	"github.com/tenement-fleet/tenement/server/peering"
)

// Config configures [New]. All fields are required.
type Config struct {
	DataDir string
	Dir     string // for caches and temporary files
	State   *consensus.Node
	Calls   *peering.Cluster
	Bundles *bundles.Store
	Sealed  sealed.Values
	// Export makes a state independent of the cluster's secret. Import undoes that.
	Export, Import func(*state.View) *state.View
	Storage        *storage.Store
	// WhileStill calls f while nothing can change an instance's data.
	WhileStill func(ctx context.Context, ref api.Ref, f func(context.Context) error) error
	// Room returns an error when a directory's file system is nearly full.
	Room   func(dir string) error
	Now    func() time.Time
	Logger *slog.Logger
}

// Keeper is one node's part in backups and restores.
type Keeper struct {
	cfg        Config
	limit      *replica.Limit
	life       context.Context
	end        context.CancelFunc
	work       sync.WaitGroup
	locks      keylock.Locks[string]
	undeclared atomic.Pointer[string] // why the file's plan is not in effect
	unrecorded atomic.Bool            // the state lacks the outcome of the last backup

	mu sync.Mutex // orders work.Add and end

	// lockOpen guards these.
	repo     *backup.Repository
	repoPlan api.BackupPlan
}

// The keys of Keeper.locks, in the order in which they are taken.
const (
	lockBackup = "backup" // a backup, or a restore of everything
	lockForget = "forget" // the removal of old backups, or the beginning of a restore
	lockWrite  = "write"  // this node's bases
	lockOpen   = "open"
)

// writeRate bounds the bytes a second that a node reads for backups.
const writeRate = 100 << 20

// New returns a keeper. It touches neither the disk nor the network yet.
func New(cfg Config) *Keeper {
	k := &Keeper{cfg: cfg, limit: replica.NewLimit(writeRate)}
	k.life, k.end = context.WithCancel(context.Background())
	return k
}

// Close ends all work, and waits for that.
func (k *Keeper) Close() error {
	k.mu.Lock()
	k.end()
	k.mu.Unlock()
	k.work.Wait()
	k.closeRepository()
	return nil
}

var errClosed = &api.Error{Code: api.CodeUnavailable, Message: "this server is stopping"}

// use calls f with the plan and its repository. Close ends f and waits for it, because requests may
// outlive their node.
func (k *Keeper) use(ctx context.Context, f func(context.Context, api.BackupPlan, *backup.Repository) error) error {
	k.mu.Lock()
	if k.life.Err() != nil {
		k.mu.Unlock()
		return errClosed
	}
	k.work.Add(1)
	k.mu.Unlock()
	defer k.work.Done()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(k.life, cancel)() //nolint:contextcheck // either context ends f
	plan, repo, err := k.open(ctx)
	if err == nil {
		err = f(ctx, plan, repo)
	}
	if err != nil && k.life.Err() != nil {
		return errClosed
	}
	return told(err)
}

// openWait bounds the first contact with a repository.
const openWait = 20 * time.Second

// open returns the repository of the present plan. It stays open until the plan names another one.
func (k *Keeper) open(ctx context.Context) (plan api.BackupPlan, repo *backup.Repository, err error) {
	err = k.locked(ctx, lockOpen, func() error {
		if plan, err = k.planIn(k.cfg.State.View()); err != nil {
			return err
		}
		if k.repo == nil || targetOf(plan) != targetOf(k.repoPlan) || plan.Secrets != k.repoPlan.Secrets {
			k.closeRepository()
			ctx, cancel := context.WithTimeout(ctx, openWait)
			defer cancel()
			k.repo, err = backup.Open(ctx, targetOf(plan), plan.Secrets.Key)
		}
		repo, k.repoPlan = k.repo, plan
		return err
	})
	return plan, repo, err
}

func (k *Keeper) closeRepository() {
	if k.repo != nil {
		_ = k.repo.Close() // every write was durable when it returned
		k.repo = nil
	}
}

// told gives a repository's error a code. The API hides the text of an error without one.
func told(err error) error {
	if err == nil || api.CodeOf(err) != api.CodeInternal || errors.Is(err, context.Canceled) {
		return err
	}
	return api.Errorf(api.CodeFailed, "%w", err)
}

func (k *Keeper) locked(ctx context.Context, key string, f func() error) error {
	unlock, err := k.locks.Lock(ctx, key)
	if err != nil {
		return err
	}
	defer unlock()
	return f()
}

func (k *Keeper) asNode(ctx context.Context) context.Context {
	return consensus.WithActor(ctx, consensus.Actor{Node: k.cfg.State.ID()})
}

func (k *Keeper) room() error { return k.cfg.Room(k.cfg.DataDir) }
