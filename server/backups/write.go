package backups

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/runtime/backup"
	"github.com/tenement-fleet/tenement/runtime/chunks"
	"github.com/tenement-fleet/tenement/runtime/replica"
	"github.com/tenement-fleet/tenement/server/peering"
)

const (
	atOnce    = 4                // instances that a node writes, or chunks that it checks
	stillWait = 30 * time.Second // for a start that is under way
)

// Write implements peering.Backups.
func (k *Keeper) Write(ctx context.Context, order peering.BackupOrder) (peering.BackupWritten, error) {
	v, err := k.cfg.State.ConsistentView(ctx)
	if err != nil {
		return nil, err
	}
	written := make(peering.BackupWritten, len(order.Bases))
	return written, k.use(ctx, func(ctx context.Context, plan api.BackupPlan, repo *backup.Repository) error {
		if plan.Revision != order.Plan {
			return errPlanChanged
		}
		return k.locked(ctx, lockWrite, func() error {
			k.dropBases(v)
			var mu sync.Mutex
			var all errgroup.Group
			all.SetLimit(atOnce)
			for ref := range order.Bases {
				all.Go(func() error {
					w := k.writeOne(ctx, repo, ref, order)
					mu.Lock()
					defer mu.Unlock()
					written[ref] = w
					return ctx.Err()
				})
			}
			return all.Wait()
		})
	})
}

func (k *Keeper) basePath(name string) string { return filepath.Join(k.cfg.Dir, "bases", name) }

// former ends the name of the base before the newest. It serves if the newest never reached a catalogue.
const former = "~"

// loadBase returns the cached base of a picture, or nil. The chunks of any other may have been pruned.
func loadBase(cache string, picture chunks.ID) *replica.Picture {
	for {
		if base := replica.LoadBase(cache); base != nil && base.ID == picture {
			return base
		}
		if os.Rename(cache+former, cache) != nil {
			return nil
		}
	}
}

// dropBases removes the caches of instances that have left. A failure costs only space.
func (k *Keeper) dropBases(v *state.View) {
	files, _ := os.ReadDir(k.basePath(""))
	for _, f := range files {
		ref, _ := api.ParseRef(strings.TrimSuffix(f.Name(), former))
		if i, ok := v.Instance(ref); !ok || i.Node != k.cfg.State.ID() {
			_ = os.Remove(k.basePath(f.Name()))
		}
	}
}

func (k *Keeper) writeOne(ctx context.Context, repo *backup.Repository, ref api.Ref, order peering.BackupOrder) (w peering.BackupPicture) {
	v := k.cfg.State.View()
	switch i, ok := v.Instance(ref); {
	case !ok || i.Node != k.cfg.State.ID() || i.DataAt() != i.Node:
		return outcome(nil, errors.New("its data have not arrived"))
	case !hasData(v, i) && k.cfg.Storage.NoData(ref):
		return w
	}
	opened := false
	err := k.cfg.Storage.ReadData(ctx, ref, func(ctx context.Context, root *os.Root) (err error) {
		opened = true
		w, err = k.capture(ctx, repo, ref, root, order)
		return err
	})
	if neverHad := !opened && errors.Is(err, fs.ErrNotExist) && order.Bases[ref] == (chunks.ID{}); err != nil && !neverHad {
		return outcome(nil, err)
	}
	return w
}

func (k *Keeper) capture(ctx context.Context, repo *backup.Repository, ref api.Ref, root *os.Root, order peering.BackupOrder) (peering.BackupPicture, error) {
	cache := k.basePath(ref.String())
	base := loadBase(cache, order.Bases[ref])
	to := repo.NewWriter(ctx)
	to.Resume = order.Resume
	p, err := replica.Capture(ctx, root, to, replica.CaptureOptions{
		Base: base, Spool: k.cfg.Dir, Room: k.room, Limit: k.limit,
		Still: func(ctx context.Context, f func(context.Context) error) error {
			ctx, cancel := context.WithTimeout(ctx, stillWait)
			defer cancel()
			return k.cfg.WhileStill(ctx, ref, f)
		},
	})
	if err := cmp.Or(err, to.Close()); err != nil {
		return peering.BackupPicture{}, err
	}
	if p != base {
		if base != nil && base.ID != p.ID {
			_ = os.Rename(cache, cache+former) // a failure costs only traffic
		}
		if err := p.SaveBase(cache); err != nil {
			k.cfg.Logger.Warn("the next backup sends all data of an instance again", "instance", ref, "error", err)
		}
	}
	return peering.BackupPicture{ID: p.ID, Size: p.Size, Sent: to.Sent()}, nil
}
