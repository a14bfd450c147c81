package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/agent/internal/contents"
	"github.com/tenement-fleet/tenement/runtime/agent/internal/records"
)

// Snapshots copies and restores the data of instances that do not run.
type Snapshots interface {
	CreateSnapshot(ctx context.Context, ref api.Ref, name string, at time.Time) (api.DataSnapshot, error)
	// RestoreSnapshot and RemoveSnapshot fail with api.CodeNotFound if there is no such snapshot.
	RestoreSnapshot(ctx context.Context, ref api.Ref, name string, svc *api.Service) error
	RemoveSnapshot(ref api.Ref, name string) error
}

// RevisionGate is implemented by a Gate that counts requests.
type RevisionGate interface {
	// OpenRevision is Open for a program whose answers count for a revision.
	OpenRevision(ref api.Ref, ep api.Endpoint, revision uint64)
	// Watch returns a function that reports whether a request may have passed the gate since.
	Watch(ref api.Ref) (visited func() bool)
}

// deployed reports whether the first start of each revision of a service is a trial; see DESIGN.md.
func deployed(svc *api.Service) bool { return svc.HasBundle() || svc.Migrate != "" }

// unpromoted reports whether a rollout may still take the revision back.
func unpromoted(svc *api.Service) bool {
	return svc.Rollout != nil && svc.Rollout.Revision != svc.Rollout.Promoted
}

// fitting makes an instance's data fit the revision that is about to start.
type fitting struct {
	*Agent
	ref api.Ref
	svc *api.Service
	// reported is the revision that the instance ran last, as far as the cluster knows.
	reported uint64
	urgent   bool         // somebody waits
	say      func(string) // is called before each step that may take long
}

// run reports whether the start is a trial. For a plain wake it reads at most two small files.
func (f fitting) run(ctx context.Context) (trial bool, err error) {
	c, _ := f.changes.get(f.ref)
	newer := deployed(f.svc) && f.isNewer()
	if !newer && c.Stage != stageTrying && !c.leftBy(f.svc) && !f.migrationDue() {
		return false, nil
	}
	ctx, cancel := f.bound(ctx)
	defer cancel()
	err = f.withData(ctx, f.ref, func() (err error) {
		trial, err = f.fit(ctx, newer)
		return err
	})
	if err != nil && ctx.Err() != nil && !errors.Is(err, context.Cause(ctx)) {
		err = fmt.Errorf("%w: %w", err, context.Cause(ctx))
	}
	return trial || newer, err
}

// fit reports whether it has begun a change of the data. The data directory is locked.
func (f fitting) fit(ctx context.Context, newer bool) (begun bool, err error) {
	if err := f.undo(ctx, f.ref); err != nil {
		return false, err
	}
	if err := f.prepareData(ctx, f.ref, f.svc); err != nil {
		return false, err
	}
	if err := f.goBack(ctx); err != nil {
		return false, err
	}
	switch {
	case f.migrationDue():
		if err := f.endCommands(ctx); err != nil {
			return true, err
		}
		return true, f.begin(ctx, true)
	case newer && f.svc.Persist() && !f.commands.useData(f.ref) && !f.cfg.Storage.NoData(f.ref):
		if err = f.begin(ctx, false); err != nil && ctx.Err() == nil && !unpromoted(f.svc) { // it has no other revision to run
			f.cfg.Logger.Warn("an instance starts its new revision without a snapshot", "instance", f.ref, "error", err)
			err = f.dropChange(f.ref)
		}
		return true, err
	}
	return false, nil
}

func (f fitting) bound(ctx context.Context) (context.Context, context.CancelFunc) {
	limit := stepTimeout(f.svc)
	return context.WithTimeoutCause(ctx, limit, fmt.Errorf("the rollout's timeout allows %s", limit))
}

// isNewer reports whether the revision is newer than the one that the instance has served last.
func (f fitting) isNewer() bool {
	ran, known := f.changes.lastRan(f.ref)
	if !known {
		ran = f.reported
	}
	if !known || ran > f.svc.Program() { // a failed trial changes what is reported
		f.logError("revision not noted", f.ref, f.changes.setRan(f.ref, min(ran, f.svc.Program())))
	}
	return ran < f.svc.Program()
}

// begin takes the snapshot, and migrates if asked. The data directory is locked and unused.
func (f fitting) begin(ctx context.Context, migrate bool) error {
	f.say("taking a snapshot of its data")
	if err := f.changes.slots.Turn(f.ref.Service, f.urgent).Acquire(ctx); err != nil {
		return fmt.Errorf("wait for other instances' migrations: %w", err)
	}
	defer f.changes.slots.Release(f.ref.Service)
	p, err := f.makePlace(f.ref, f.svc, f.svc.Port)
	if err == nil { // before the snapshot, or a restore would lose these data
		_, err = f.moveOriginal(f.ref, f.svc, p)
	}
	if err == nil {
		err = f.snapshot(ctx, migrate)
	}
	if err != nil || !migrate {
		return err
	}
	f.say("migrating its data")
	if err := f.migrate(ctx, p); err != nil {
		return fmt.Errorf("migrate: %w", err)
	}
	return nil
}

func (f fitting) snapshot(ctx context.Context, migrate bool) error {
	if f.cfg.Snapshots == nil {
		return errors.New("take snapshot: this node has no store of snapshots")
	}
	c := change{Revision: f.svc.Program()}
	if !f.svc.StorageQuotaSoft {
		c.Quota = f.svc.StorageQuota
	}
	if migrate && f.svc.Persist() && !f.cfg.Storage.NoData(f.ref) {
		last, err := f.lastMigration()
		c.Migrates = err != nil || last.Sum != migratedBy(f.svc).Sum
	}
	if err := f.closeChange(f.ref); err != nil {
		return err
	}
	for f.shelved(f.ref, c) {
		c.Repeat++
	}
	if err := f.removeSnapshot(f.ref, c); err != nil {
		return err
	}
	if err := f.changes.advance(f.ref, c, stageBegun, f.cfg.Now()); err != nil {
		return err
	}
	_, err := f.cfg.Snapshots.CreateSnapshot(ctx, f.ref, c.snapshot(), f.cfg.Now().UTC())
	if _, some := f.changes.shelf.get(f.ref); some && api.CodeOf(err) == api.CodeDiskFull {
		return fmt.Errorf("%w; 'ten snapshot ls %s' lists older snapshots that take space", err, f.ref)
	}
	if err != nil {
		return err
	}
	return f.changes.advance(f.ref, c, stageTrying, f.cfg.Now())
}

// pass ends a trial that went well. It returns before the gate opens. The data directory is locked.
func (a *Agent) pass(ref api.Ref, svc *api.Service) error {
	c, _ := a.changes.get(ref)
	if c.Stage != stageTrying { // an earlier ten may have opened the gate already
		return nil
	}
	if gate, ok := a.cfg.Gate.(RevisionGate); ok && unpromoted(svc) && svc.NodePort() == 0 { // a fixed port has visitors of its own
		c.visited = gate.Watch(ref)
	}
	c.Sum = a.sumData(ref)
	return a.changes.advance(ref, c, stagePassed, a.cfg.Now())
}

func (a *Agent) sumData(ref api.Ref) (sum string) {
	_ = a.inData(ref, func(root *os.Root) error { sum = contents.Sum(root); return nil }) // or there is no sum
	return sum
}

func (a *Agent) inData(ref api.Ref, f func(*os.Root) error) error {
	root, err := a.data.OpenRoot(dataPath(ref))
	if err != nil {
		return err
	}
	return errors.Join(f(root), root.Close())
}

// leftBy reports whether a start of svc goes back from the change's revision.
func (c change) leftBy(svc *api.Service) bool {
	return c.Stage == stagePassed && svc.Program() < c.Revision
}

// goBack restores the snapshot for an older revision, if that loses nobody's write. The data directory
// is locked and prepared, and no program runs.
func (f fitting) goBack(ctx context.Context) error {
	c, _ := f.changes.get(f.ref)
	if !c.leftBy(f.svc) {
		return nil
	}
	f.logError("revision not noted", f.ref, f.changes.setRan(f.ref, f.svc.Program()))
	unvisited := c.visited != nil && !c.visited()
	if f.commands.useData(f.ref) || !unvisited && (c.Sum == "" || c.Sum != f.sumData(f.ref)) {
		f.cfg.Logger.Warn("an instance goes back with its newer data, because somebody may have written to them; the snapshot stays for a day",
			"instance", f.ref, "snapshot", c.snapshot())
		f.logError("kept snapshot not noted", f.ref, f.changes.advance(f.ref, c, stageKept, f.cfg.Now())) // a full disk must not keep it down
		return nil
	}
	f.say("restoring its data")
	if err := f.changes.advance(f.ref, c, stageTrying, f.cfg.Now()); err != nil { // the next ten finishes it
		return err
	}
	return f.undo(ctx, f.ref)
}

// undo restores the snapshot of a trial that did not pass. The data directory is locked, and no program runs.
func (a *Agent) undo(ctx context.Context, ref api.Ref) error {
	c, _ := a.changes.get(ref)
	if c.Stage != stageTrying || a.cfg.Snapshots == nil {
		return nil
	}
	switch err := a.cfg.Snapshots.RestoreSnapshot(ctx, ref, c.snapshot(), &api.Service{StorageQuota: c.Quota}); api.CodeOf(err) {
	case "":
		a.cfg.Logger.Info("data restored", "instance", ref, "snapshot", c.snapshot())
	case api.CodeNotFound:
		a.cfg.Logger.Warn("the snapshot was removed: the data stay as they are", "instance", ref, "snapshot", c.snapshot())
	default:
		return fmt.Errorf("%w; removing that snapshot lets the instance go on with its data as they are", err)
	}
	return a.dropChange(ref)
}

// undoEnded is undo for an instance whose program has just ended.
func (a *Agent) undoEnded(ref api.Ref) error {
	if !a.changes.trying(ref) || a.ctx.Err() != nil { // the next ten does it
		return nil
	}
	return a.withData(a.ctx, ref, func() error { return a.undo(a.ctx, ref) })
}

// withData calls f with the instance's data directory locked.
func (a *Agent) withData(ctx context.Context, ref api.Ref, f func() error) error {
	unlock, err := a.transfers.dirs.Lock(ctx, ref)
	if err != nil {
		return err
	}
	defer unlock()
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return f()
}

// dropChange removes an instance's snapshot and then its note.
func (a *Agent) dropChange(ref api.Ref) error {
	c, ok := a.changes.get(ref)
	if !ok {
		return nil
	}
	if err := a.removeSnapshot(ref, c); err != nil {
		return err
	}
	return a.changes.remove(ref)
}

func (a *Agent) removeSnapshot(ref api.Ref, c change) error {
	if a.cfg.Snapshots == nil {
		return nil
	}
	if err := a.cfg.Snapshots.RemoveSnapshot(ref, c.snapshot()); api.CodeOf(err) != api.CodeNotFound {
		return err
	}
	return nil
}

// fitting returns the fitting for the start that begins now. A slow step gives the start slot back.
func (s *supervisor) fitting() fitting {
	f := fitting{Agent: s.agent, ref: s.ref, svc: s.m.Service, reported: s.revision, urgent: len(s.up) > 0 || !s.proving}
	if told := s.instance.ServiceRevision != 0; told && unpromoted(f.svc) {
		f.reported = 0 // it may have been moved in the middle of its trial
	} else if !told && f.reported == 0 { // a new instance has nothing to go back to
		f.reported = f.svc.Program()
	}
	seq := s.phaseSeq
	f.say = func(what string) {
		s.post(func() {
			if s.phaseSeq == seq {
				s.releaseSlot()
				s.m.Reason = what
				s.publish()
			}
		})
	}
	return f
}

// judge returns nil once the program of a trial has passed its health check, and that is on disk. It
// goes on until ctx ends, and tells the supervisor what is in the way.
func (s *supervisor) judge(ctx context.Context, r *run, svc *api.Service, rec records.Record, ep api.Endpoint) error {
	a := s.agent
	for pause := 5 * time.Millisecond; ; pause = min(2*pause, 2*firstRecheck) {
		var err error
		if svc.Health != "" {
			s.post(func() { r.unhealthy = cmp.Or(r.unhealthy, "no answer") })
			err = a.cfg.Checker.Check(ctx, s.ref, ep, svc.Health)
		}
		if err == nil {
			err = a.passesCommand(ctx, svc, rec)
		}
		if err == nil {
			err = a.withData(ctx, s.ref, func() error { return a.pass(s.ref, svc) })
		}
		if err == nil {
			a.logError("revision not noted", s.ref, a.changes.setRan(s.ref, rec.Program))
			return nil
		}
		s.post(func() { r.unhealthy = err.Error() })
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
