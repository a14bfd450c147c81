package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus"
	"github.com/tenement-fleet/tenement/consensus/snapshotfile"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/internal/within"
	"github.com/tenement-fleet/tenement/runtime/backup"
	"github.com/tenement-fleet/tenement/runtime/chunks"
	"github.com/tenement-fleet/tenement/runtime/replica"
	"github.com/tenement-fleet/tenement/server/peering"
)

const (
	passes     = 3 // over the instances: one may be moving or starting
	passPause  = 500 * time.Millisecond
	orderBatch = 5000 // instances in one call to a node
)

// Backup implements httpapi.Backups.
func (k *Keeper) Backup(ctx context.Context, req api.BackupRequest) (*api.Backup, error) {
	made, err := peering.LeadBackup.Do(ctx, k.cfg.Calls, req)
	return made, unanswered(ctx, err, "make a backup")
}

// unanswered explains a broken connection to the leader. The leader's own errors have a code.
func unanswered(ctx context.Context, err error, action string) error {
	if err == nil || ctx.Err() != nil || api.CodeOf(err) != api.CodeInternal {
		return err
	}
	return api.Errorf(api.CodeUnavailable, "%s: the leader did not answer, so the outcome is unknown: see 'ten backup status', and try again: %w", action, err)
}

// LeadBackup implements peering.Backups. It waits for a backup that is under way.
func (k *Keeper) LeadBackup(ctx context.Context, req api.BackupRequest) (made *api.Backup, err error) {
	err = k.locked(ctx, lockBackup, func() error {
		if !k.cfg.State.IsLeader() {
			return consensus.Unavailable(consensus.ErrNotLeader)
		}
		made, err = k.backUp(ctx, req)
		return err
	})
	return made, err
}

// run is one backup on the leader.
type run struct {
	*Keeper
	plan    api.BackupPlan
	repo    *backup.Repository
	record  record
	mishaps mishaps
	result  api.Backup
	// last and bundles are the undamaged contents of the newest backup.
	last    map[string]backup.Entry
	bundles []chunks.ID

	takenOver    time.Time // see [backup.Catalogue]
	sampleFailed bool
	repair       bool // chunks in the repository may be damaged

	answers sync.Mutex // guards written while nodes answer
	written peering.BackupWritten
}

// backUp makes a backup and records its outcome. The caller holds lockBackup.
func (k *Keeper) backUp(ctx context.Context, req api.BackupRequest) (*api.Backup, error) {
	v, err := k.cfg.State.ConsistentView(ctx)
	if err != nil {
		return nil, err
	}
	r := &run{Keeper: k, last: map[string]backup.Entry{}, written: peering.BackupWritten{}}
	if r.plan, err = k.planIn(v); err != nil {
		return nil, err
	}
	r.record, r.result.Time = k.recordIn(v, r.plan), k.cfg.Now().UTC().Truncate(time.Millisecond)
	if r.mishaps = k.mishapsIn(v, r.plan); len(r.mishaps.Damaged) > 0 {
		r.suspect()
	}
	err = k.use(ctx, func(ctx context.Context, plan api.BackupPlan, repo *backup.Repository) error {
		if r.repo = repo; !plan.Equal(&r.plan) {
			return errPlanChanged
		}
		if err := r.write(ctx, req); err != nil {
			return err
		}
		if err := k.locked(ctx, lockForget, func() error { return r.tidy(ctx) }); err != nil {
			r.result.Problem = cmp.Or(r.result.Problem, "remove old backups: "+err.Error())
		}
		return nil
	})
	if err != nil {
		r.result.Problem = err.Error()
	}
	if ctx.Err() == nil && k.life.Err() == nil { // otherwise the backup stays due
		r.note(ctx)
	}
	return &r.result, err
}

var errPlanChanged = errors.New("the plan has changed during the backup: try again")

// note writes the outcome to the log and the state.
func (r *run) note(ctx context.Context) {
	b := r.result
	if b.Problem == "" {
		r.cfg.Logger.Info("backup made", "instances", b.Instances, "sent", b.Sent, "took", r.cfg.Now().Sub(b.Time))
	} else {
		r.cfg.Logger.Error("backup failed", "problem", b.Problem)
	}
	r.record.TriedAt, r.record.Problem, r.record.Plan = b.Time, b.Problem, r.plan.Revision
	if b.Complete {
		r.record.CompleteAt = b.Time
	}
	err := r.cfg.Sealed.Store(r.asNode(ctx), r.cfg.State.View(), sealedRecord, r.record)
	if r.unrecorded.Store(err != nil); err != nil {
		r.cfg.Logger.Warn("the outcome of a backup is not recorded", "error", err)
	}
}

func (r *run) write(ctx context.Context, req api.BackupRequest) error {
	lock, err := r.repo.Begin(ctx)
	if err != nil {
		return err
	}
	defer lock.Release(ctx)
	if err := r.readLast(ctx, req); err != nil {
		return err
	}
	v, err := r.writeInstances(ctx)
	if err != nil {
		return err
	}
	r.checkSample(ctx)
	c := r.catalogue(v)
	r.writeBundles(ctx, v, c)
	if err := r.writeState(ctx, v, c); err != nil {
		return fmt.Errorf("back up the state: %w", err)
	}
	c.Repair = r.repair && len(c.Missing) > 0
	made, err := lock.Commit(ctx, c)
	if err != nil {
		return err
	}
	if r.result.Complete, r.result.Missing = made.Complete, c.Missing; len(c.Missing) > 1 {
		r.result.Problem += fmt.Sprintf("; it lacks %d more, which 'ten backup ls' names", len(c.Missing)-1)
	}
	r.forgetRepaired(ctx, c)
	return nil
}

// readLast finds out what this backup can build on.
func (r *run) readLast(ctx context.Context, req api.BackupRequest) error {
	all, err := r.repo.List(ctx)
	if err != nil {
		return err
	}
	for n, b := range slices.Backward(all) {
		c, err := r.repo.Read(ctx, b)
		switch {
		case err != nil && !backup.IsDamage(err):
			return err
		case err != nil && !req.TakeOver:
			return fmt.Errorf("%w; 'ten backup --take-over' goes on without that backup", err)
		case err != nil: // the one before says whose repository this is
			r.repair = true
			continue
		}
		if err := r.follow(c, req); err != nil || n < len(all)-1 {
			return err
		}
		return r.buildOn(ctx, c)
	}
	return nil
}

// follow decides whether this cluster may write after the backup c.
func (r *run) follow(c *backup.Catalogue, req api.BackupRequest) error {
	restored := r.record.RestoredAt.After(r.record.CompleteAt)
	switch {
	case c.Cluster == r.cfg.State.ClusterID():
		r.takenOver = c.TakenOver
	case !req.TakeOver && restored:
		return api.Errorf(api.CodeConflict, "another cluster made the newest backup in %s: if that cluster is gone, 'ten backup --take-over' continues its backups", r.plan.To)
	case !req.TakeOver:
		return api.Errorf(api.CodeConflict, "another cluster made the newest backup in %s: 'ten restore' brings it here; "+
			"after that, and if that cluster is gone, 'ten backup --take-over' continues its backups", r.plan.To)
	case !restored && !req.WithoutRestore:
		return api.Errorf(api.CodeConflict, "take over %s: this cluster has not restored everything from there, so its backups would displace the other cluster's: "+
			"run 'ten restore' first, with --force if there are instances; add --without-restore if the old data are not wanted", r.plan.To)
	default:
		r.takenOver = r.result.Time
	}
	return nil
}

func (r *run) buildOn(ctx context.Context, c *backup.Catalogue) error {
	for _, e := range c.Instances {
		r.last[e.Instance] = e
	}
	if !r.repair {
		r.bundles, r.repair = c.Bundles, c.Repair
	}
	if r.tidyDue() {
		return r.dropDamaged(ctx, c)
	}
	return nil
}

func hasData(v *state.View, i *api.Instance) bool {
	s, ok := v.Service(i.Service)
	return ok && i.HasData(s)
}

// mayHaveData includes the instances whose first file the state has not heard of yet.
func mayHaveData(v *state.View, i *api.Instance) bool {
	s, ok := v.Service(i.Service)
	return ok && (i.HasData(s) || s.Persist() && (i.Observed != nil || i.Desired == api.DesiredRunning))
}

// writeInstances has each node write its instances. It returns the state whose instances were tried.
func (r *run) writeInstances(ctx context.Context) (*state.View, error) {
	for pass := 1; ; pass++ {
		v, err := r.cfg.State.ConsistentView(ctx)
		if err != nil {
			return nil, err
		}
		todo := r.unwritten(ctx, v)
		if len(todo) > 0 && pass > 1 {
			within.Pause(ctx, passPause)
		}
		var nodes sync.WaitGroup
		for node, refs := range todo {
			nodes.Go(func() {
				for batch := range slices.Chunk(refs, orderBatch) {
					r.order(ctx, node, batch)
				}
			})
		}
		nodes.Wait()
		if len(todo) == 0 || pass == passes {
			return v, ctx.Err()
		}
	}
}

// unwritten returns the instances that each node has yet to write. It settles those that no node can.
func (r *run) unwritten(ctx context.Context, v *state.View) map[*api.Node][]api.Ref {
	todo := map[*api.Node][]api.Ref{}
	for i := range v.Instances("") {
		ref := i.Ref()
		if w, tried := r.written[ref]; tried && w.Error == "" || !mayHaveData(v, i) {
			continue
		}
		digest, restoring := api.BackupPicture(i.DataNode)
		switch n, placed := v.Node(i.Node); {
		case restoring && r.mishaps.stuck(i):
			r.written[ref] = outcome(nil, errors.New("it waits for a damaged backup: restore it with an earlier --at, or use 'ten restore --cancel'"))
		case restoring:
			r.written[ref] = outcome(openPicture(ctx, r.repo, digest))
		case !hasData(v, i) && (!placed || !n.Reachable() || i.DataAt() != i.Node):
			delete(r.written, ref)
		case !placed:
			r.written[ref] = outcome(nil, errors.New("it is on no server: 'ten plan' says why"))
		case !n.Reachable():
			r.written[ref] = outcome(nil, fmt.Errorf("its server %s is not up", n.Name))
		default:
			todo[n] = append(todo[n], ref)
		}
	}
	return todo
}

func outcome(p *replica.Picture, err error) peering.BackupPicture {
	if err != nil {
		return peering.BackupPicture{Error: err.Error()}
	}
	return peering.BackupPicture{ID: p.ID, Size: p.Size}
}

func (r *run) order(ctx context.Context, node *api.Node, refs []api.Ref) {
	order := peering.BackupOrder{Plan: r.plan.Revision, Resume: !r.repair, Bases: make(map[api.Ref]chunks.ID, len(refs))}
	for _, ref := range refs {
		if order.Bases[ref] = r.last[ref.String()].Picture; r.mishaps.damaged(ref.String()) {
			order.Bases[ref] = chunks.ID{}
		}
	}
	answer, err := peering.WriteBackup.At(ctx, r.cfg.Calls, node.ID, order)
	r.answers.Lock()
	defer r.answers.Unlock()
	for _, ref := range refs {
		w, ok := answer[ref]
		if err != nil || !ok {
			w = outcome(nil, cmp.Or(err, errors.New("no answer")))
		}
		if w.Error != "" {
			w.Error = "on server " + node.Name + ": " + w.Error
		}
		r.written[ref] = w
	}
}

// catalogue lists the pictures. An instance that was not written keeps its last one.
func (r *run) catalogue(v *state.View) *backup.Catalogue {
	c := &backup.Catalogue{Time: r.result.Time, Cluster: v.ClusterID(), TakenOver: r.takenOver}
	for i := range v.Instances("") {
		name := i.Ref().String()
		switch w := r.written[i.Ref()]; {
		case w.Error != "":
			r.lack(c, name, w.Error)
			if e, ok := r.last[name]; ok {
				c.Instances = append(c.Instances, e)
			}
		case w.ID != chunks.ID{}:
			c.Instances = append(c.Instances, backup.Entry{Instance: name, Picture: w.ID, Time: c.Time, Size: w.Size})
			r.result.Instances++
			r.result.Size += w.Size
			r.result.Sent += w.Sent
		}
	}
	return c
}

// lack makes the backup incomplete. The first reason is told; a tenant's paths can make it long.
func (r *run) lack(c *backup.Catalogue, what, why string) {
	c.Missing = append(c.Missing, what)
	r.result.Problem = cmp.Or(r.result.Problem, fmt.Sprintf("the backup lacks %s: %.500s", what, why))
}

func bundleName(digest string) string { return "bundle " + api.ShortDigest(digest) }

func (r *run) writeBundles(ctx context.Context, v *state.View, c *backup.Catalogue) {
	for _, digest := range slices.Sorted(maps.Keys(v.BundlesInUse())) {
		b, ok := v.Bundle(digest)
		if !ok {
			continue
		}
		manifest, err := chunks.ParseID(b.Manifest)
		if err == nil && !slices.Contains(r.bundles, manifest) {
			err = r.writeBundle(ctx, b)
		}
		if err != nil {
			r.lack(c, bundleName(digest), err.Error())
			continue
		}
		c.Bundles = append(c.Bundles, manifest)
	}
}

// writeBundle sends the chunks that the repository lacks. Revisions share most of them.
func (r *run) writeBundle(ctx context.Context, b *api.Bundle) error {
	w := r.repo.NewWriter(ctx)
	err := r.cfg.Bundles.Export(ctx, b, func(ctx context.Context, c chunks.Chunk) error {
		if !r.tidyDue() { // then a damaged bundle is written whole
			if has, err := r.repo.Has(ctx, c.ID); has || err != nil {
				return err
			}
		}
		return w.Put(ctx, c)
	})
	return cmp.Or(err, w.Close())
}

// writeState writes the state and reads it back.
func (r *run) writeState(ctx context.Context, v *state.View, c *backup.Catalogue) error {
	err := pipe(r.snapshotOf(r.cfg.Export(v)), func(from io.Reader) (err error) {
		c.State, err = r.repo.PutStream(ctx, from)
		return err
	})
	if err != nil {
		return err
	}
	return r.repo.GetStream(ctx, c.State, io.Discard)
}

func (k *Keeper) snapshotOf(v *state.View) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := snapshotfile.Write(w, v, k.cfg.State.ID(), k.cfg.Now())
		return err
	}
}

// pipe hands what write writes to read.
func pipe(write func(io.Writer) error, read func(io.Reader) error) error {
	from, to := io.Pipe()
	written := make(chan error, 1)
	go func() {
		err := write(to)
		_ = to.CloseWithError(err) // never fails
		written <- err
	}()
	err := read(from)
	_ = from.CloseWithError(err) // never fails
	return cmp.Or(<-written, err)
}
