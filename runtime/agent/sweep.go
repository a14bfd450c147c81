package agent

import (
	"context"
	"crypto/rand"
	"errors"
	"io/fs"
	"path"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/agent/internal/contents"
)

const (
	sweepEvery = 5 * time.Minute
	// Snapshots of rollouts and copies of bundles stay for keepUnused. A snapshot that could not be
	// restored on the way back, or that precedes a migration, stays for keepUnrestored.
	keepUnused     = time.Hour
	keepUnrestored = 24 * time.Hour
	// sweepWait bounds the wait for data that somebody works on. The next sweep comes back to them.
	sweepWait = time.Second
)

// sweepOften cleans up after deploys until the agent closes. scratch names the directories that the
// tasks of an earlier ten have left.
func (a *Agent) sweepOften(scratch []fs.DirEntry) {
	a.sweep(a.ctx)
	for _, e := range scratch {
		a.logError("scratch directory not removed", api.Ref{}, contents.Remove(a.data, path.Join(scratchDir, e.Name())))
	}
	for tick := time.Tick(sweepEvery); ; {
		select {
		case <-tick:
			a.sweep(a.ctx)
		case <-a.changes.kick:
			for ref := range a.changes.list() {
				a.takeBack(a.ctx, ref)
			}
		case <-a.ctx.Done():
			return
		}
	}
}

// takeBack takes the data of a sleeper back to its older revision. At its next wake the sleeper may be on
// another node, or have a third revision. The work counts as a command, so nobody sends the data meanwhile.
func (a *Agent) takeBack(ctx context.Context, ref api.Ref) {
	note, _ := a.changes.get(ref)
	o, _ := a.Observed(ref)
	if svc, err := a.commandService(ref); err != nil || !note.leftBy(svc) || o.State.Live() || o.State == api.StatePending {
		return // a start does it
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	c := &command{ref: ref, cancel: cancel, ended: make(chan struct{})}
	if a.beginCommand(c, func() {
		port, unlock, err := a.lockStarts(ctx, ref, false)
		if err != nil {
			return
		}
		defer unlock()
		if svc, err := a.commandService(ref); err == nil && port == 0 {
			a.logError("data not taken back", ref, a.prepareIdle(a.ctx, ref, svc, true)) //nolint:contextcheck // a move waits for it
		}
	}) {
		<-c.ended
	}
}

func (a *Agent) sweep(ctx context.Context) {
	for ref := range a.changes.list() {
		if err := a.sweepChange(ctx, ref); ctx.Err() == nil {
			a.logError("snapshot of a rollout not put away", ref, err)
		}
	}
	a.sweepShelves(ctx)
	refs, err := refsIn(a.changes.ranDir)
	for _, ref := range refs {
		if _, ok := a.cfg.Specs.Assignment(ref); !ok {
			a.logError("note not removed", ref, a.changes.forgetRan(ref))
		}
	}
	if err = errors.Join(err, a.sweepCopies(ctx)); err != nil && ctx.Err() == nil {
		a.cfg.Logger.Warn("not cleaned up after deploys", "error", err)
	}
}

// sweepChange undoes a trial that was interrupted, and removes a snapshot that has had its time.
func (a *Agent) sweepChange(ctx context.Context, ref api.Ref) error {
	if !a.changes.trying(ref) && !a.expired(ref) {
		return nil
	}
	wait, cancel := context.WithTimeout(ctx, sweepWait)
	defer cancel()
	port, unlock, err := a.lockStarts(wait, ref, false)
	if err != nil {
		return nil //nolint:nilerr // see sweepWait
	}
	defer unlock()
	switch {
	case a.expired(ref):
		return a.closeChange(ref)
	case port == 0:
		return a.undo(ctx, ref)
	}
	return nil
}

// expired reports whether nobody needs an instance's snapshot any more.
func (a *Agent) expired(ref api.Ref) bool {
	c, _ := a.changes.get(ref)
	age := a.cfg.Now().Sub(c.Since)
	switch c.Stage {
	case stageTrying:
		return false
	case stageKept:
		return age >= keepUnrestored
	case stagePassed:
		asg, ok := a.cfg.Specs.Assignment(ref)
		return age >= keepUnused && (!ok || !unpromoted(asg.Service) && !c.leftBy(asg.Service))
	}
	return true
}

// sweepCopies removes the copies of bundles that no process uses and no instance would start from.
func (a *Agent) sweepCopies(ctx context.Context) error {
	entries, _ := fs.ReadDir(a.data.FS(), copiesDir) // most nodes have none
	if len(entries) == 0 {
		return nil
	}
	all, err := a.recorded()
	if err != nil {
		return err
	}
	used := make(map[string]bool)
	for _, r := range all {
		used[r.Copy] = true
	}
	for asg := range a.cfg.Specs.Assigned {
		if asg.Service.Bundle != "" {
			used[a.copyName(asg.Instance.Ref(), asg.Service)] = true
		}
	}
	for _, e := range entries {
		if !used[e.Name()] {
			err = errors.Join(err, a.removeCopy(ctx, e.Name()))
		}
	}
	return err
}

func (a *Agent) removeCopy(ctx context.Context, name string) error {
	unlock, err := a.changes.copies.Lock(ctx, name)
	if err != nil {
		return err
	}
	defer unlock()
	dir := path.Join(copiesDir, name)
	if info, err := a.data.Lstat(dir); err != nil || a.cfg.Now().Sub(info.ModTime()) < keepUnused {
		return nil //nolint:nilerr // it has gone meanwhile
	}
	gone := path.Join(copiesDir, rand.Text()) // half of a copy must not pass for one
	if err := a.data.Rename(dir, gone); err != nil {
		return err
	}
	return contents.Remove(a.data, gone)
}
