package backups

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/snapshotfile"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/runtime/backup"
	"github.com/tenement-fleet/tenement/runtime/chunks"
	"github.com/tenement-fleet/tenement/runtime/replica"
	"github.com/tenement-fleet/tenement/server/peering"
)

// List implements httpapi.Backups.
func (k *Keeper) List(ctx context.Context, of *api.Ref) ([]api.Backup, error) {
	list := []api.Backup{}
	err := k.use(ctx, func(ctx context.Context, _ api.BackupPlan, repo *backup.Repository) error {
		all, err := repo.List(ctx)
		for n, b := range all {
			if of == nil {
				list = append(list, api.Backup{Time: b.Time, Complete: b.Complete})
				if n == len(all)-1 && !b.Complete {
					if c, err := repo.Read(ctx, b); err == nil { // the list is of use without the names
						list[n].Missing = c.Missing
					}
				}
				continue
			}
			c, err := repo.Read(ctx, b)
			if backup.IsDamage(err) || errors.Is(err, fs.ErrNotExist) { // the others can still be restored
				k.cfg.Logger.Warn("a backup is left out of a list", "error", err)
				continue
			}
			if err != nil {
				return err
			}
			if e, ok := entryOf(c, *of); ok && (len(list) == 0 || e.Time.After(list[len(list)-1].Time)) {
				list = append(list, api.Backup{Time: e.Time, Complete: true, Size: e.Size})
			}
		}
		return err
	})
	return list, err
}

func entryOf(c *backup.Catalogue, ref api.Ref) (backup.Entry, bool) {
	name := ref.String()
	if n := slices.IndexFunc(c.Instances, func(e backup.Entry) bool { return e.Instance == name }); n >= 0 {
		return c.Instances[n], true
	}
	return backup.Entry{}, false
}

// Restore implements httpapi.Backups.
func (k *Keeper) Restore(ctx context.Context, req api.RestoreRequest) (*api.RestoreResult, error) {
	res, err := peering.LeadRestore.Do(ctx, k.cfg.Calls, req)
	if err != nil {
		return nil, unanswered(ctx, err, "restore")
	}
	if _, err := k.cfg.State.ConsistentView(ctx); err != nil && !req.DryRun {
		return nil, fmt.Errorf("the restore has begun, but this server has not heard of it yet: %w", err)
	}
	return res, nil
}

// restore is the beginning of one restore, on the leader.
type restore struct {
	*Keeper
	api.RestoreRequest
	plan   api.BackupPlan
	repo   *backup.Repository
	result api.RestoreResult
}

// LeadRestore implements peering.Backups.
func (k *Keeper) LeadRestore(ctx context.Context, req api.RestoreRequest) (*api.RestoreResult, error) {
	r := &restore{Keeper: k, RestoreRequest: req}
	if req.Cancel {
		return &r.result, r.cancel(ctx)
	}
	lock, begin := lockBackup, r.everything
	if req.Instance != nil {
		lock, begin = lockForget, r.instance
	}
	return &r.result, k.use(ctx, func(ctx context.Context, plan api.BackupPlan, repo *backup.Repository) error {
		r.plan, r.repo = plan, repo
		return k.locked(ctx, lock, func() error {
			all, err := repo.List(ctx)
			if err != nil {
				return err
			}
			if len(all) == 0 {
				return api.Errorf(api.CodeNotFound, "restore: %s has no backups: %s", plan.To, checkPlace)
			}
			return begin(ctx, all)
		})
	})
}

const checkPlace = "check the path that 'ten backup set' was given, and that the storage is mounted"

// cancel calls off the waiting restores. The mishaps tell those who wait for them.
func (r *restore) cancel(ctx context.Context) error {
	v, err := r.cfg.State.ConsistentView(ctx)
	if err != nil {
		return err
	}
	waiting := slices.DeleteFunc(slices.Collect(v.AwaitingBackup()), func(i *api.Instance) bool { return r.Instance != nil && i.Ref() != *r.Instance })
	if len(waiting) == 0 {
		what := "no instance waits"
		if r.Instance != nil {
			what = r.Instance.String() + " does not wait"
		}
		return api.Errorf(api.CodeConflict, "cancel a restore: %s for a backup; after a restore, 'ten storage adopt' takes the former data back", what)
	}
	for _, i := range waiting {
		if r.result.Instances++; !v.CanGoOn(i) {
			r.result.Lacking = append(r.result.Lacking, i.Ref())
		}
	}
	if r.DryRun {
		return nil
	}
	plan, _ := r.planIn(v) // an unreadable plan is a reason to cancel
	if err := r.changeMishaps(ctx, plan, func(m *mishaps) { m.CancelledAt = r.cfg.Now().UTC() }); err != nil {
		return err
	}
	for _, i := range waiting {
		if err := r.cfg.State.RestoreData(ctx, state.RestoreData{Ref: i.Ref(), Cancel: true}); err != nil {
			return err
		}
	}
	return nil
}

// earlyEnough returns how many of the backups are not later than At.
func (r *restore) earlyEnough(all []backup.Backup) int {
	if n := slices.IndexFunc(all, func(b backup.Backup) bool { return r.tooLate(b.Time) }); n >= 0 {
		return n
	}
	return len(all)
}

func (r *restore) tooLate(t time.Time) bool { return !r.At.IsZero() && t.After(r.At) }

// findEntry returns the newest picture of the instance that is not later than At. The first backup
// after At may carry it.
func (r *restore) findEntry(ctx context.Context, all []backup.Backup) (*backup.Catalogue, backup.Entry, error) {
	for _, b := range slices.Backward(all[:min(len(all), r.earlyEnough(all)+1)]) {
		c, err := r.repo.Read(ctx, b)
		if err != nil && r.tooLate(b.Time) {
			continue
		}
		if err != nil {
			return nil, backup.Entry{}, r.unread(ctx, err, "")
		}
		if e, ok := entryOf(c, *r.Instance); ok && !r.tooLate(e.Time) {
			return c, e, nil
		}
	}
	none := "no backup has data of it"
	if !r.At.IsZero() {
		none = "no backup up to that time has data of it: 'ten backup ls " + r.Instance.String() + "' lists its backups"
	}
	if _, ok := r.cfg.State.View().Instance(*r.Instance); !ok {
		none = "there is no such instance, and " + none
	}
	return nil, backup.Entry{}, api.Errorf(api.CodeNotFound, "restore %s: %s", r.Instance, none)
}

// lookBack bounds the earlier catalogues that a dry run reads. The default rule keeps fewer.
const lookBack = 64

// findShrunk compares the sizes of instances with those in the backups before c. An instance that
// has lost its data starts empty, and the next backup stores that like any other change.
func (r *restore) findShrunk(ctx context.Context, all []backup.Backup, c *backup.Catalogue, sizes map[string]int64) {
	earlier := all[:max(0, slices.IndexFunc(all, func(b backup.Backup) bool { return b.Time.Equal(c.Time) }))]
	for _, b := range slices.Backward(earlier[max(0, len(earlier)-lookBack):]) {
		before, err := r.repo.Read(ctx, b)
		if backup.IsDamage(err) {
			continue
		} else if err != nil {
			return // a warning is no reason to fail
		}
		for _, e := range before.Instances {
			if size, ok := sizes[e.Instance]; ok && 2*size < e.Size {
				r.result.Shrunk = append(r.result.Shrunk, api.ShrunkBackup{Instance: e.Instance, Size: size, EarlierAt: e.Time, EarlierSize: e.Size})
				delete(sizes, e.Instance)
			}
		}
	}
}

func (r *restore) instance(ctx context.Context, all []backup.Backup) error {
	c, e, err := r.findEntry(ctx, all)
	if err != nil {
		return err
	}
	ref, v := *r.Instance, r.cfg.State.View()
	if s, ok := v.Service(ref.Service); !ok {
		return api.Errorf(api.CodeNotFound, "restore %s: there is no service %s: deploy it first, or restore everything", ref, ref.Service)
	} else if !s.Persist() {
		return api.Errorf(api.CodeConflict, "restore %s: its service keeps no data: set storage_persist first", ref)
	}
	command := state.RestoreData{Ref: ref, Picture: e.Picture.String()}
	if i, ok := v.Instance(ref); !ok || i.RetiredAt != nil {
		if command.Create, err = r.removed(ctx, c); err != nil {
			return err
		}
	}
	if r.result = (api.RestoreResult{Time: e.Time, Instances: 1, Size: e.Size}); r.DryRun {
		r.findShrunk(ctx, all, c, map[string]int64{e.Instance: e.Size})
		return nil
	}
	// A damaged backup must not stop a program that works.
	p, err := replica.Open(ctx, e.Picture, r.repo)
	if err == nil {
		err = readChunks(ctx, r.repo, p.Chunks())
	}
	if err != nil {
		return r.unread(ctx, err, e.Instance)
	}
	return r.cfg.State.RestoreData(ctx, command)
}

// unread is the error of a restore that could not read its backup. It records damage in the part
// named, if the next backup would otherwise reuse that part.
func (r *restore) unread(ctx context.Context, err error, part string) error {
	what, advice := "everything", ""
	if r.Instance != nil {
		what = r.Instance.String()
	}
	if err = unlessAway(ctx, r.repo, err); backup.IsDamage(err) {
		if advice = ", and --at selects an earlier backup"; part != "" {
			r.noteDamage(ctx, r.plan, part)
		}
	}
	return fmt.Errorf("restore %s: %w; nothing was changed%s", what, err, advice)
}

// removed returns what users had written of an instance that only the backup has.
func (r *restore) removed(ctx context.Context, c *backup.Catalogue) (*api.Instance, error) {
	saved, err := r.readState(ctx, c)
	if err != nil {
		return nil, r.unread(ctx, err, "state")
	}
	was, ok := r.cfg.Import(saved).Instance(*r.Instance)
	if !ok || was.Fleet != "" {
		return nil, api.Errorf(api.CodeNotFound, "restore %s: there is no such instance: scale its fleet up first", r.Instance)
	}
	i := &api.Instance{Service: was.Service, ID: was.ID, Desired: was.Desired, Weight: was.Weight, Settings: was.Settings, Source: api.SourceAPI}
	if _, ok := r.cfg.State.View().Node(was.Pin); ok {
		i.Pin = was.Pin
	}
	return i, nil
}

func (r *restore) readState(ctx context.Context, c *backup.Catalogue) (saved *state.View, err error) {
	err = pipe(func(w io.Writer) error { return r.repo.GetStream(ctx, c.State, w) }, func(from io.Reader) (err error) {
		_, saved, err = snapshotfile.Read(from)
		return err
	})
	return saved, err
}

// dropDamaged counts the instances that lack a chunk as missing, so that they keep their present data.
func (r *restore) dropDamaged(ctx context.Context, c *backup.Catalogue) error {
	damaged, err := r.repo.Check(ctx, c, contents(r.repo))
	if err == nil && len(damaged) > 0 {
		if _, err := r.repo.List(ctx); err != nil { // it may have vanished meanwhile
			return err
		}
		r.noteDamage(ctx, r.plan, damaged...)
	}
	c.Instances = slices.DeleteFunc(c.Instances, func(e backup.Entry) bool {
		_, found := slices.BinarySearch(damaged, e.Instance)
		if found && !slices.Contains(c.Missing, e.Instance) {
			c.Missing = append(c.Missing, e.Instance)
		}
		return found
	})
	return err
}

func (r *restore) everything(ctx context.Context, all []backup.Backup) error {
	n := r.earlyEnough(all)
	if n == 0 {
		return api.Errorf(api.CodeNotFound, "restore: the oldest backup is of %s: 'ten backup ls' lists all", all[0].Time.Format(time.RFC3339))
	}
	inUse := r.cfg.State.View().InstanceCount("") > 0
	if inUse && !r.Force {
		return api.Errorf(api.CodeConflict, "restore everything: this cluster has instances: name the one to restore, or replace them all with --force")
	}
	c, err := r.repo.Read(ctx, all[n-1])
	if err == nil && inUse { // an empty cluster has nothing to lose, and its tenants are waiting
		err = r.dropDamaged(ctx, c)
	}
	var saved *state.View
	if err == nil {
		saved, err = r.readState(ctx, c)
	}
	if err != nil {
		return r.unread(ctx, err, "state")
	}
	if len(slices.Collect(saved.Services())) == 0 {
		return api.Errorf(api.CodeNotFound, "restore: the backup of %s in %s is of an empty cluster: %s; --at selects an earlier backup",
			c.Time.Format(time.RFC3339), r.plan.To, checkPlace)
	}
	pictures := r.pictures(c)
	if r.DryRun {
		r.findShrunk(ctx, all, c, sizesIn(saved, c))
		return nil
	}
	if err := r.importBundles(ctx, saved, c); err != nil {
		return r.unread(ctx, err, "")
	}
	return r.install(ctx, saved, pictures)
}

// sizesIn returns the size of each instance that a backup has saved, with data or without.
func sizesIn(saved *state.View, c *backup.Catalogue) map[string]int64 {
	sizes := map[string]int64{}
	for i := range saved.Instances("") {
		sizes[i.Ref().String()] = 0
	}
	for _, e := range c.Instances {
		sizes[e.Instance] = e.Size
	}
	for _, name := range c.Missing {
		delete(sizes, name)
	}
	return sizes
}

// install replaces the state. The record changes in the same step, because a take-over relies on it.
func (r *restore) install(ctx context.Context, saved *state.View, pictures map[api.Ref]string) error {
	now, err := r.cfg.State.ConsistentView(ctx)
	if err != nil {
		return err
	}
	record := r.recordIn(now, r.plan)
	record.RestoredAt = r.cfg.Now().UTC()
	text, err := json.Marshal(record)
	if err != nil {
		return err
	}
	restored := saved.FromBackup(now, pictures, r.cfg.Sealed.Seal(sealedRecord, text, nil), record.RestoredAt)
	return pipe(r.snapshotOf(restored), func(from io.Reader) error { return r.cfg.State.RestoreSnapshot(ctx, from, true) })
}

// pictures describes a backup in the result, and returns its pictures for [state.View.FromBackup].
func (r *restore) pictures(c *backup.Catalogue) map[api.Ref]string {
	r.result = api.RestoreResult{Time: c.Time, Instances: len(c.Instances), Foreign: c.Cluster != r.cfg.State.ClusterID()}
	pictures := make(map[api.Ref]string, len(c.Instances))
	for _, e := range c.Instances {
		if ref, err := api.ParseRef(e.Instance); err == nil {
			pictures[ref] = e.Picture.String()
			r.result.Size += e.Size
		}
	}
	for _, name := range c.Missing {
		switch ref, err := api.ParseRef(name); {
		case err != nil: // a bundle
		case pictures[ref] != "":
			r.result.Older = append(r.result.Older, ref)
		default:
			pictures[ref], r.result.Lacking = "", append(r.result.Lacking, ref)
		}
	}
	return pictures
}

func (r *restore) importBundles(ctx context.Context, saved *state.View, c *backup.Catalogue) error {
	for b := range saved.Bundles() {
		if manifest, err := chunks.ParseID(b.Manifest); err != nil || !slices.Contains(c.Bundles, manifest) {
			continue
		}
		err := unlessAway(ctx, r.repo, r.cfg.Bundles.Import(ctx, b, r.repo.Get))
		if backup.IsDamage(err) { // that must not withhold the data
			r.cfg.Logger.Error("a bundle in the backup is damaged: push it again", "bundle", b.Digest, "error", err)
			r.noteDamage(ctx, r.plan, bundleName(b.Digest))
		} else if err != nil {
			return fmt.Errorf("bundle %s: %w", api.ShortDigest(b.Digest), err)
		}
	}
	return nil
}

// Fetch writes a picture from the repository into an empty directory.
func (k *Keeper) Fetch(ctx context.Context, digest, dir string) error {
	err := k.use(ctx, func(ctx context.Context, plan api.BackupPlan, repo *backup.Repository) error {
		p, err := openPicture(ctx, repo, digest)
		if err == nil {
			err = k.restoreInto(ctx, repo, p, dir)
		}
		if err = unlessAway(ctx, repo, err); backup.IsDamage(err) {
			k.noteStuck(ctx, plan, digest)
			return fmt.Errorf("the backup is damaged, and 'ten restore SERVICE:ID --at TIME' takes an earlier one: %w", err)
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("%w; 'ten restore SERVICE:ID --cancel' calls the restore off", err)
	}
	return nil
}

func openPicture(ctx context.Context, repo *backup.Repository, digest string) (*replica.Picture, error) {
	id, err := chunks.ParseID(digest)
	if err != nil {
		return nil, err
	}
	return replica.Open(ctx, id, repo)
}

func (k *Keeper) restoreInto(ctx context.Context, repo *backup.Repository, p *replica.Picture, dir string) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close() //nolint:errcheck // the caller syncs what is in it
	return replica.Restore(ctx, p, repo, root, replica.RestoreOptions{Room: k.room})
}
