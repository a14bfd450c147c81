package backup

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/tenement-fleet/tenement/runtime/chunks"
)

const parallel = 8

// Contents lists the chunks of a picture and of a bundle. Several calls run at once.
type Contents struct {
	Picture, Bundle func(context.Context, chunks.ID) ([]chunks.ID, error)
}

// Pruned says what a prune has removed.
type Pruned struct {
	Chunks int
	Bytes  int64
}

// tag is the start of a keyed name. A collision makes a prune keep one chunk too many.
type tag [8]byte

func tagOf(o object) (tag, bool) {
	keyed, err := hex.DecodeString(path.Base(o.name))
	if err != nil || len(keyed) != sha256.Size || chunkName(keyed) != o.name {
		return tag{}, false
	}
	return tag(keyed), true
}

// part is a picture or a bundle of a catalogue.
type part struct {
	name string
	id   chunks.ID
	list func(context.Context, chunks.ID) ([]chunks.ID, error)
}

func (c *Catalogue) parts(of Contents) (parts []part) {
	for _, id := range c.Bundles {
		parts = append(parts, part{id.String(), id, of.Bundle})
	}
	for _, e := range c.Instances {
		parts = append(parts, part{e.Instance, e.Picture, of.Picture})
	}
	return parts
}

// expand lists the chunks of the parts. It calls visit for one part at a time.
func expand(ctx context.Context, parts []part, visit func(part, []chunks.ID, error) error) error {
	group, running := errgroup.WithContext(ctx)
	group.SetLimit(parallel)
	var mu sync.Mutex
	for _, p := range parts {
		group.Go(func() error {
			if err := running.Err(); err != nil {
				return err
			}
			ids, err := p.list(running, p.id)
			mu.Lock()
			defer mu.Unlock()
			return visit(p, append(slices.Clip(ids), p.id), err)
		})
	}
	return group.Wait()
}

// IsDamage tells a lost or damaged object from a storage that fails for now.
func IsDamage(err error) bool {
	return errors.Is(err, chunks.ErrMissing) || errors.Is(err, chunks.ErrDamaged) || errors.Is(err, errUnreadable)
}

// Prune removes the chunks that no backup needs. It removes nothing if a catalogue or a manifest
// can't be read, or if there is no backup.
func (r *Repository) Prune(ctx context.Context, of Contents) (_ Pruned, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("prune %s: %w", r.url, err)
		}
	}()
	l, err := r.lock(ctx, pruneLock, backupLock)
	if err != nil {
		return Pruned{}, err
	}
	defer l.Release(ctx)
	backups, err := r.List(ctx)
	if err != nil || len(backups) == 0 {
		return Pruned{}, err
	}
	needed, seen := map[tag]bool{}, map[chunks.ID]bool{}
	for _, b := range backups {
		if err := r.mark(ctx, b, of, needed, seen); IsDamage(err) {
			return Pruned{}, fmt.Errorf("%w; no space is freed until you repair that or delete %s", err, b.object())
		} else if err != nil {
			return Pruned{}, err
		}
	}
	if err := l.confirm(ctx); err != nil {
		return Pruned{}, err
	}
	return r.sweep(ctx, l, needed)
}

// mark adds a backup's chunks to needed. seen holds the manifests that were read. A needed chunk is
// not thereby seen: a tenant's file may have the content of a manifest.
func (r *Repository) mark(ctx context.Context, b Backup, of Contents, needed map[tag]bool, seen map[chunks.ID]bool) error {
	c, err := r.Read(ctx, b)
	if err != nil {
		return err
	}
	need := func(ids []chunks.ID) {
		for _, id := range ids {
			needed[tag(r.keyed(id))] = true
		}
	}
	need(c.State)
	unseen := slices.DeleteFunc(c.parts(of), func(p part) bool { return seen[p.id] })
	return expand(ctx, unseen, func(p part, ids []chunks.ID, err error) error {
		if err != nil {
			return fmt.Errorf("list the chunks of %s: %w", p.name, err)
		}
		seen[p.id] = true
		need(ids)
		return nil
	})
}

func (r *Repository) sweep(ctx context.Context, l *Lock, needed map[tag]bool) (Pruned, error) {
	group, running := errgroup.WithContext(ctx)
	group.SetLimit(parallel)
	var mu sync.Mutex
	var pruned Pruned
	err := r.storage.list(running, chunksDir, func(o object) {
		t, isChunk := tagOf(o)
		unused := isChunk && !needed[t] && !o.written.After(l.taken)
		abandoned := strings.HasPrefix(path.Base(o.name), unfinished) && l.taken.Sub(o.written) > staleAfter
		if !unused && !abandoned {
			return
		}
		group.Go(func() error {
			if !l.trusted() {
				return errLockLost
			}
			if err := r.storage.remove(running, o.name); err != nil {
				return unlessMissing(err)
			}
			mu.Lock()
			defer mu.Unlock()
			pruned.Chunks++
			pruned.Bytes += o.size
			return nil
		})
	})
	err = cmp.Or(group.Wait(), err)
	return pruned, err
}

// Check returns what lacks a chunk, sorted: instances, digests of bundles, or "state". It reads the
// manifests and lists the other chunks, so only a restore finds damage inside those.
func (r *Repository) Check(ctx context.Context, c *Catalogue, of Contents) (damaged []string, err error) {
	present := map[tag]bool{}
	lacks := func(id chunks.ID) bool { return !present[tag(r.keyed(id))] }
	err = r.storage.list(ctx, chunksDir, func(o object) {
		if t, isChunk := tagOf(o); isChunk && o.size > 0 {
			present[t] = true
		}
	})
	if err == nil {
		err = expand(ctx, c.parts(of), func(p part, ids []chunks.ID, err error) error {
			if IsDamage(err) || err == nil && slices.ContainsFunc(ids, lacks) {
				damaged = append(damaged, p.name)
				return nil
			}
			return err
		})
	}
	if err != nil {
		return nil, fmt.Errorf("check %s: %w", r.url, err)
	}
	if slices.ContainsFunc(c.State, lacks) {
		damaged = append(damaged, "state")
	}
	slices.Sort(damaged)
	return damaged, nil
}
