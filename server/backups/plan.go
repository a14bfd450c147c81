package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/internal/cron"
	"github.com/tenement-fleet/tenement/internal/within"
	"github.com/tenement-fleet/tenement/runtime/backup"
)

// The names of the sealed values. Users write the plan, the leader the record, and any server the mishaps.
const (
	sealedPlan    = "backup-plan"
	sealedRecord  = "backup-record"
	sealedMishaps = "backup-mishaps"
)

var errNoPlan = &api.Error{Code: api.CodeNotFound, Message: "this cluster has no repository for backups: name one with 'ten backup set'"}

// planIn returns the plan with its secrets.
func (k *Keeper) planIn(v *state.View) (p api.BackupPlan, _ error) {
	if err := k.cfg.Sealed.Load(v, sealedPlan, &p); err != nil {
		return p, api.Errorf(api.CodeConflict, "read the plan of backups: %w: set it again with 'ten backup set'", err)
	}
	if p.To == "" {
		return p, errNoPlan
	}
	return p, nil
}

func targetOf(p api.BackupPlan) backup.Target {
	s := p.Secrets
	return backup.Target{
		URL: p.To, Endpoint: p.Endpoint, Region: p.Region, HostKey: p.HostKey,
		AccessKey: s.AccessKey, SecretKey: s.SecretKey, Password: s.Password, PrivateKey: s.PrivateKey,
	}
}

// placeOf tells repositories apart.
func placeOf(p api.BackupPlan) string {
	return strings.TrimRight(p.Endpoint, "/") + " " + strings.TrimRight(p.To, "/")
}

// Plan implements httpapi.Backups.
func (k *Keeper) Plan() (*api.BackupPlan, error) {
	v := k.cfg.State.View()
	p, err := k.planIn(v)
	if err != nil {
		return nil, err
	}
	r := k.recordIn(v, p)
	p.Secrets, p.Status = api.BackupSecrets{}, r.BackupStatus
	k.mishapsIn(v, p).describe(v, &p.Status)
	// An empty cluster may be about to restore. Its backups would only displace others.
	if v.InstanceCount("") > 0 {
		p.Status.NextAt = r.next(p, k.cfg.Now().UTC())
	}
	return &p, nil
}

// PutPlan implements httpapi.Backups.
func (k *Keeper) PutPlan(ctx context.Context, p api.BackupPlan, ifMatch *uint64) (*api.BackupPlan, error) {
	v, err := k.cfg.State.ConsistentView(ctx)
	if err != nil {
		return nil, err
	}
	have, _ := k.planIn(v) // a put replaces a plan that can't be read
	p.SetDefaults()
	p.Secrets, p.Revision, p.Status = keptSecrets(p, have), have.Revision, api.BackupStatus{}
	if err := cmp.Or(validate(p), v.Allows(&state.Command{RestoreData: &state.RestoreData{}})); err != nil {
		return nil, err
	}
	changed := !p.Equal(&have)
	if changed {
		if err := checkRevision(have, ifMatch); err != nil {
			return nil, err
		}
	}
	if !changed && p.Source == api.SourceFile { // a start must not replace a repository that is not mounted
		return k.Plan()
	}
	created, err := k.prepare(ctx, v, p, have)
	if err != nil {
		return nil, told(err)
	}
	if changed {
		p.Revision = v.Index() + 1
		if err := k.cfg.Sealed.Store(ctx, v, sealedPlan, p); err != nil {
			return nil, err
		}
	}
	set, err := k.Plan()
	if err == nil {
		set.Status.Created = created
	}
	return set, err
}

// prepare opens or creates the repository of a new plan. It does not replace one that has vanished.
func (k *Keeper) prepare(ctx context.Context, v *state.View, p, have api.BackupPlan) (created bool, _ error) {
	ctx, cancel := context.WithTimeout(ctx, openWait)
	defer cancel()
	if inside, err := targetOf(p).Inside(ctx, k.cfg.DataDir); err != nil {
		return false, fmt.Errorf("open %s: %w", p.To, err)
	} else if inside {
		return false, &api.FieldError{Field: "to", Got: p.To, Want: "a directory outside the server's data directory"}
	}
	repo, err := backup.Open(ctx, targetOf(p), p.Secrets.Key)
	if err == nil {
		return false, repo.Close()
	}
	if !errors.Is(err, backup.ErrNoRepository) {
		return false, err
	}
	if !k.recordIn(v, p).CompleteAt.IsZero() {
		if placeOf(p) == placeOf(have) {
			return false, fmt.Errorf("%w; if its backups are lost, run 'ten backup off' and set the plan again", err)
		}
		if err := k.cfg.Sealed.Store(ctx, v, sealedRecord, record{}); err != nil {
			return false, err
		}
	}
	if repo, err = backup.Create(ctx, targetOf(p), p.Secrets.Key); err != nil {
		return false, err
	}
	defer repo.Close()         //nolint:errcheck // every write was durable when it returned
	all, err := repo.List(ctx) // an old repository may only have lost its marker
	if created = err == nil && len(all) == 0; created {
		k.cfg.Logger.Warn("made a new repository for backups: if you expected an old one, check the path and the mount", "to", p.To)
	}
	return created, err
}

// keptSecrets completes the secrets of a put. Stored credentials never go to another place.
func keptSecrets(p, have api.BackupPlan) api.BackupSecrets {
	s := p.Secrets
	if s == (api.BackupSecrets{Key: s.Key}) && placeOf(p) == placeOf(have) {
		s = have.Secrets
	}
	s.Key = cmp.Or(p.Secrets.Key, have.Secrets.Key)
	return s
}

func validate(p api.BackupPlan) error {
	_, keepErr := backup.ParseKeep(p.Keep)
	if err := cmp.Or(p.Validate(), keepErr, targetOf(p).Validate()); err != nil {
		return err
	}
	if _, err := cron.Parse(p.Schedule, ""); p.Schedule != api.BackupManual {
		if e, ok := errors.AsType[*cron.Error](err); ok {
			return &api.FieldError{Field: "schedule", Got: e.Got, Want: e.Want + `; or "manual"`}
		}
	}
	if p.Secrets.Key == "" {
		return &api.FieldError{Field: "secrets.key", Want: "the repository's key; 'ten backup key FILE' makes one for --key-file"}
	}
	return nil
}

func checkRevision(have api.BackupPlan, ifMatch *uint64) error {
	if ifMatch != nil && *ifMatch != have.Revision {
		return api.Errorf(api.CodeStaleRevision, "change the plan of backups: its revision is %d, not %d", have.Revision, *ifMatch)
	}
	return nil
}

// DeletePlan implements httpapi.Backups.
func (k *Keeper) DeletePlan(ctx context.Context, ifMatch *uint64) error {
	v, err := k.cfg.State.ConsistentView(ctx)
	if err != nil {
		return err
	}
	have, err := k.planIn(v)
	if api.CodeOf(err) == api.CodeNotFound {
		return err
	}
	if err := checkRevision(have, ifMatch); err != nil {
		return err
	}
	for i := range v.AwaitingBackup() {
		return api.Errorf(api.CodeConflict, "end backups: the restore of %s still needs the repository: wait for it, or call it off with 'ten restore --cancel'",
			andMore(i.Ref().String(), v.Restoring()))
	}
	return k.cfg.Sealed.Delete(ctx, v, sealedPlan)
}

// Declare stores the plan of this node's file, and tries until that succeeds. A repository that is
// away must not keep a server from starting.
func (k *Keeper) Declare(ctx context.Context, read func() (api.BackupPlan, error)) {
	for pause := time.Second; ; pause = min(2*pause, time.Minute) {
		p, err := read()
		if p.Source = api.SourceFile; err == nil {
			_, err = k.PutPlan(k.asNode(ctx), p, nil)
		}
		if err == nil || ctx.Err() != nil {
			k.undeclared.Store(nil)
			return
		}
		k.undeclared.Store(new(err.Error()))
		k.cfg.Logger.Warn("the file's [backup] is not in effect yet", "error", err, "retry_in", pause)
		within.Pause(ctx, pause)
	}
}
