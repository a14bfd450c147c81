package agent

import (
	"context"
	"slices"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// A migration may pass its trial and still destroy data. So its snapshot outlasts its change on the shelf:
// the last mostShelved of an instance, each for keepUnrestored. Only an operator restores those.
const mostShelved = 3

// closeChange ends an instance's change. It shelves or removes the snapshot. The data directory is locked.
func (a *Agent) closeChange(ref api.Ref) error {
	c, _ := a.changes.get(ref)
	if wanted := c.Stage == stageKept || c.Stage == stagePassed && c.Migrates; !wanted {
		return a.dropChange(ref)
	}
	if shelf, _ := a.changes.shelf.get(ref); !a.shelved(ref, c) {
		if err := a.changes.shelf.set(ref, append(slices.Clip(shelf), c)); err != nil {
			return err
		}
	}
	if err := a.changes.remove(ref); err != nil {
		return err
	}
	return a.trimShelf(ref, mostShelved)
}

func (a *Agent) shelved(ref api.Ref, c change) bool {
	shelf, _ := a.changes.shelf.get(ref)
	return slices.ContainsFunc(shelf, func(old change) bool { return old.snapshot() == c.snapshot() })
}

// trimShelf removes the snapshots that are too old or too many. The data directory is locked.
func (a *Agent) trimShelf(ref api.Ref, most int) error {
	shelf, _ := a.changes.shelf.get(ref)
	left := shelf
	for ; len(left) > most || overdue(left, a.cfg.Now()); left = left[1:] {
		if err := a.removeSnapshot(ref, left[0]); err != nil {
			return err
		}
	}
	switch len(left) {
	case len(shelf):
		return nil
	case 0:
		return a.changes.shelf.remove(ref)
	}
	return a.changes.shelf.set(ref, left)
}

func overdue(shelf []change, now time.Time) bool {
	return len(shelf) > 0 && now.Sub(shelf[0].Since) >= keepUnrestored
}

func (a *Agent) sweepShelves(ctx context.Context) {
	for ref, shelf := range a.changes.shelf.list() {
		if !overdue(shelf, a.cfg.Now()) {
			continue
		}
		wait, cancel := context.WithTimeout(ctx, sweepWait)
		if err := a.withData(wait, ref, func() error { return a.trimShelf(ref, mostShelved) }); wait.Err() == nil {
			a.logError("snapshot of a migration not removed", ref, err)
		}
		cancel()
	}
}
