package backups

import (
	"context"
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
		for _, b := range all {
			if of == nil {
				list = append(list, api.Backup{Time: b.Time, Complete: b.Complete})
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
	repo   *backup.Repository
	result api.RestoreResult
}

// LeadRestore implements peering.Backups.
func (k *Keeper) LeadRestore(ctx context.Context, req api.RestoreRequest) (*api.RestoreResult, error) {
	r := &restore{Keeper: k, RestoreRequest: req}
	lock, begin := lockBackup, r.everything
	if req.Instance != nil {
		lock, begin = lockForget, r.instance
	}
	return &r.result, k.use(ctx, func(ctx context.Context, plan api.BackupPlan, repo *backup.Repository) error {
		r.repo = repo
		return k.locked(ctx, lock, func() error {
			all, err := repo.List(ctx)
			if err != nil {
				return err
			}
			if len(all) == 0 {
				return api.Errorf(api.CodeNotFound, "restore: %s has no backups: check the place that 'ten backup set' was given", plan.To)
			}
			return begin(ctx, all)
		})
	})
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
			return nil, backup.Entry{}, r.unread(err)
		}
		if e, ok := entryOf(c, *r.Instance); ok && !r.tooLate(e.Time) {
			return c, e, nil
		}
	}
	return nil, backup.Entry{}, api.Errorf(api.CodeNotFound, "restore %s: no backup up to that time has data of it: 'ten backup ls %[1]s' lists its backups", r.Instance)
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
		return nil
	}
	// A damaged backup must not stop a program that works.
	p, err := replica.Open(ctx, e.Picture, r.repo)
	if err == nil {
		err = readChunks(ctx, r.repo, p.Chunks())
	}
	if err != nil {
		return r.unread(err)
	}
	return r.cfg.State.RestoreData(ctx, command)
}

// unread is the error of a restore that could not read its backup.
func (r *restore) unread(err error) error {
	what, advice := "everything", ""
	if r.Instance != nil {
		what = r.Instance.String()
	}
	if backup.IsDamage(err) {
		advice = ", and --at selects an earlier backup"
	}
	return fmt.Errorf("restore %s: %w; nothing was changed%s", what, err, advice)
}

// removed returns what users had written of an instance that only the backup has.
func (r *restore) removed(ctx context.Context, c *backup.Catalogue) (*api.Instance, error) {
	saved, err := r.readState(ctx, c)
	if err != nil {
		return nil, r.unread(err)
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
	if err != nil {
		return r.unread(err)
	}
	pictures := r.pictures(c)
	if r.DryRun {
		return nil
	}
	saved, err := r.readState(ctx, c)
	if err == nil {
		err = r.importBundles(ctx, saved, c)
	}
	if err != nil {
		return r.unread(err)
	}
	now, err := r.cfg.State.ConsistentView(ctx)
	if err != nil {
		return err
	}
	return pipe(r.snapshotOf(saved.FromBackup(now, pictures, r.cfg.Now().UTC())), func(from io.Reader) error {
		return r.cfg.State.RestoreSnapshot(ctx, from, true)
	})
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
		err := r.cfg.Bundles.Import(ctx, b, r.repo.Get)
		if backup.IsDamage(err) { // that must not withhold the data
			r.cfg.Logger.Error("a bundle in the backup is damaged: push it again", "bundle", b.Digest, "error", err)
		} else if err != nil {
			return fmt.Errorf("bundle %s: %w", api.ShortDigest(b.Digest), err)
		}
	}
	return nil
}

// Fetch writes a picture from the repository into an empty directory.
func (k *Keeper) Fetch(ctx context.Context, digest, dir string) error {
	return k.use(ctx, func(ctx context.Context, _ api.BackupPlan, repo *backup.Repository) error {
		p, err := openPicture(ctx, repo, digest)
		if err == nil {
			err = k.restoreInto(ctx, repo, p, dir)
		}
		if backup.IsDamage(err) {
			return fmt.Errorf("the backup is damaged, and 'ten restore SERVICE:ID --at TIME' takes an earlier one: %w", err)
		}
		return err
	})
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
