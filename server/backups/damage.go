package backups

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/runtime/backup"
)

// maxDamaged bounds the names in the state. With that many, every instance counts as damaged.
const maxDamaged = 1000

// mishaps is what went wrong in the restores from a repository. Any server writes it.
type mishaps struct {
	Place string `json:"place"`
	// Damaged names what the next backup must send again. The value is the generation in which an
	// instance waits for the damaged picture, or zero.
	Damaged     map[string]uint64 `json:"damaged,omitempty"`
	CancelledAt time.Time         `json:"cancelled_at,omitzero"`
}

func (k *Keeper) mishapsIn(v *state.View, p api.BackupPlan) (m mishaps) {
	if err := k.cfg.Sealed.Load(v, sealedMishaps, &m); err != nil || m.Place != placeOf(p) {
		return mishaps{Place: placeOf(p)}
	}
	return m
}

func (m mishaps) damaged(name string) bool {
	_, ok := m.Damaged[name]
	return ok || len(m.Damaged) >= maxDamaged
}

// stuck reports whether an instance that waits for a backup waits for a damaged one.
func (m mishaps) stuck(i *api.Instance) bool { return m.Damaged[i.Ref().String()] == i.Generation }

// describe adds the mishaps to a status.
func (m mishaps) describe(v *state.View, s *api.BackupStatus) {
	s.Damaged, s.CancelledAt = slices.Sorted(maps.Keys(m.Damaged)), m.CancelledAt
	for i := range v.AwaitingBackup() {
		if s.Restoring++; len(m.Damaged) > 0 && m.stuck(i) {
			s.Stuck = append(s.Stuck, i.Ref())
		}
	}
}

// changeMishaps stores what change makes of the newest mishaps, if that differs.
func (k *Keeper) changeMishaps(ctx context.Context, p api.BackupPlan, change func(*mishaps)) error {
	for {
		v, err := k.cfg.State.ConsistentView(ctx)
		if err != nil {
			return err
		}
		have := k.mishapsIn(v, p)
		next := have
		next.Damaged = map[string]uint64{}
		maps.Copy(next.Damaged, have.Damaged)
		if change(&next); maps.Equal(next.Damaged, have.Damaged) && next.CancelledAt.Equal(have.CancelledAt) {
			return nil
		}
		if err := k.cfg.Sealed.Store(k.asNode(ctx), v, sealedMishaps, next); api.CodeOf(err) != api.CodeStaleRevision {
			return err
		}
	}
}

// noteDamage makes health report the names, and the next backup send them again.
func (k *Keeper) noteDamage(ctx context.Context, p api.BackupPlan, names ...string) {
	if len(names) == 0 {
		return
	}
	err := k.changeMishaps(ctx, p, func(m *mishaps) {
		for _, name := range names {
			if !m.damaged(name) {
				m.Damaged[name] = 0
			}
		}
	})
	if err != nil {
		k.cfg.Logger.Warn("damage in a backup is not recorded", "first", names[0], "error", err)
	}
}

// noteStuck is noteDamage for this node's instances that wait for a picture.
func (k *Keeper) noteStuck(ctx context.Context, p api.BackupPlan, digest string) {
	err := k.changeMishaps(ctx, p, func(m *mishaps) {
		for i := range k.cfg.State.View().AwaitingBackup() {
			name := i.Ref().String()
			_, known := m.Damaged[name]
			if awaited, _ := api.BackupPicture(i.DataNode); awaited == digest && i.Node == k.cfg.State.ID() && (known || len(m.Damaged) < maxDamaged) {
				m.Damaged[name] = i.Generation
			}
		}
	})
	if err != nil {
		k.cfg.Logger.Warn("damage in a backup is not recorded", "picture", digest, "error", err)
	}
}

// forgetRepaired drops the damage that this backup knew of, unless the backup lacks that part.
func (r *run) forgetRepaired(ctx context.Context, c *backup.Catalogue) {
	if len(r.mishaps.Damaged) == 0 {
		return
	}
	err := r.changeMishaps(ctx, r.plan, func(m *mishaps) {
		for name := range r.mishaps.Damaged {
			if !slices.Contains(c.Missing, name) {
				delete(m.Damaged, name)
			}
		}
	})
	if err != nil {
		r.cfg.Logger.Warn("the next backup sends repaired data once more", "error", err)
	}
}

// unlessAway replaces an error about damage if the repository has vanished. Every chunk seems lost
// in a directory that is not mounted.
func unlessAway(ctx context.Context, repo *backup.Repository, err error) error {
	if !backup.IsDamage(err) {
		return err
	}
	if _, away := repo.List(ctx); away != nil {
		return away
	}
	return err
}

// andMore names the first of several things.
func andMore(first string, all int) string {
	if all > 1 {
		return fmt.Sprintf("%s and %d more", first, all-1)
	}
	return first
}
