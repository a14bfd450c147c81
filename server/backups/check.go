package backups

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/backup"
	"github.com/tenement-fleet/tenement/runtime/bundle"
	"github.com/tenement-fleet/tenement/runtime/chunks"
	"github.com/tenement-fleet/tenement/runtime/replica"
	"github.com/tenement-fleet/tenement/server/peering"
)

const (
	sampleSize = 3
	// A picture above sampleBytes is not restored. The check reads sampleChunks of its chunks.
	sampleBytes  = 64 << 20
	sampleChunks = 64
)

func shuffled[T any](list []T) []T {
	rand.Shuffle(len(list), func(a, b int) { list[a], list[b] = list[b], list[a] }) //nolint:gosec // no secret
	return list
}

// sample returns the instances whose turn it is after the one named, and the last of them. The last
// gives way to a changed instance if the sample has none.
func sample(written peering.BackupWritten, after string) (refs []api.Ref, last string) {
	for ref, w := range written {
		if w.ID != (chunks.ID{}) {
			refs = append(refs, ref)
		}
	}
	if len(refs) <= sampleSize {
		return refs, after
	}
	slices.SortFunc(refs, func(a, b api.Ref) int { return strings.Compare(a.String(), b.String()) })
	if n := slices.IndexFunc(refs, func(ref api.Ref) bool { return ref.String() > after }); n > 0 {
		refs = slices.Concat(refs[n:], refs[:n])
	}
	if n := slices.IndexFunc(refs, func(ref api.Ref) bool { return written[ref].Sent > 0 }); n >= sampleSize {
		return append(refs[:sampleSize-1], refs[n]), refs[sampleSize-2].String()
	}
	return refs[:sampleSize], refs[sampleSize-1].String()
}

// suspect makes a backup overwrite what it sends, and look for all chunks. Damage seldom hits one
// chunk alone.
func (r *run) suspect() { r.repair, r.record.TidiedAt = true, time.Time{} }

// checkSample restores a few instances. A damaged instance is left out of the backup, so the next
// one writes all of it again.
func (r *run) checkSample(ctx context.Context) {
	refs, last := sample(r.written, r.record.Sampled)
	r.record.Sampled = last
	for _, ref := range refs {
		if err := r.tryRestore(ctx, r.written[ref].ID); err != nil {
			r.written[ref] = outcome(nil, fmt.Errorf("restore it as a test: %w", err))
			if r.sampleFailed = true; backup.IsDamage(err) {
				delete(r.last, ref.String())
				r.suspect()
			}
			continue
		}
		r.result.Checked = append(r.result.Checked, ref)
	}
}

func (r *run) tryRestore(ctx context.Context, id chunks.ID) error {
	p, err := replica.Open(ctx, id, r.repo)
	if err != nil {
		return err
	}
	if p.Size > sampleBytes || r.room() != nil {
		ids := shuffled(slices.Clone(p.Chunks()))
		return readChunks(ctx, r.repo, ids[:min(len(ids), sampleChunks)])
	}
	dir := filepath.Join(r.cfg.Dir, "sample")
	name, err := filepath.Rel(r.cfg.DataDir, dir)
	if err != nil {
		return err
	}
	if err := errors.Join(r.cfg.Storage.Remove(name), os.MkdirAll(dir, 0o700)); err != nil {
		return err
	}
	return errors.Join(r.restoreInto(ctx, r.repo, p, dir), r.cfg.Storage.Remove(name))
}

func readChunks(ctx context.Context, repo *backup.Repository, ids []chunks.ID) error {
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(atOnce)
	for _, id := range ids {
		reads.Go(func() error {
			_, err := repo.Get(ctx, id)
			return err
		})
	}
	return reads.Wait()
}

func contents(repo *backup.Repository) backup.Contents {
	return backup.Contents{
		Picture: func(ctx context.Context, id chunks.ID) ([]chunks.ID, error) {
			p, err := replica.Open(ctx, id, repo)
			if err != nil {
				return nil, err
			}
			return p.Chunks(), nil
		},
		Bundle: func(ctx context.Context, id chunks.ID) ([]chunks.ID, error) {
			return bundle.ChunksOf(ctx, id, repo.Get)
		},
	}
}

func (r *run) tidyDue() bool { return r.result.Time.Sub(r.record.TidiedAt).Abs() >= tidyEvery }

// dropDamaged makes this backup write again what lacks a chunk in the last one.
func (r *run) dropDamaged(ctx context.Context, last *backup.Catalogue) error {
	damaged, err := r.repo.Check(ctx, last, contents(r.repo))
	if len(damaged) > 0 {
		r.cfg.Logger.Error("the repository has lost chunks: this backup writes them again, but older backups may be damaged",
			"damaged", len(damaged), "first", damaged[0])
		r.bundles, r.repair = nil, true
	}
	for _, name := range damaged {
		delete(r.last, name)
	}
	return err
}

// tidy applies the keep rule, and once a day removes the unused chunks. It removes nothing while
// instances wait for a backup, or while the repository is under suspicion.
func (r *run) tidy(ctx context.Context) error {
	v, err := r.cfg.State.ConsistentView(ctx)
	if err != nil || v.Restoring() > 0 || r.sampleFailed {
		return err
	}
	if now, err := r.planIn(v); err != nil || !now.Equal(&r.plan) { // the rule may keep more by now
		return nil
	}
	keep, err := backup.ParseKeep(r.plan.Keep)
	if err != nil {
		return err
	}
	var spared time.Time
	if r.result.Time.Sub(r.takenOver) < spareFor {
		spared = r.takenOver
	}
	if _, err := r.repo.Forget(ctx, keep, spared); err != nil || !r.tidyDue() {
		return err
	}
	_, err = r.repo.Prune(ctx, contents(r.repo))
	if errors.Is(err, backup.ErrBusy) { // a former leader's lock; the next backup tries again
		return nil
	}
	if err == nil {
		r.record.TidiedAt = r.result.Time
	}
	return err
}
