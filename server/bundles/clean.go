package bundles

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/internal/within"
	"github.com/tenement-fleet/tenement/runtime/bundle"
	"github.com/tenement-fleet/tenement/runtime/chunks"
	"github.com/tenement-fleet/tenement/server/peering"
)

const (
	cleanEvery  = 5 * time.Minute
	verifyEvery = 24 * time.Hour
)

// Run fetches ahead, repairs copies, cleans up and verifies the chunks until ctx ends.
func (s *Store) Run(ctx context.Context) {
	var loops sync.WaitGroup
	defer loops.Wait()
	loops.Go(func() { s.prefetch(ctx) })
	loops.Go(func() { s.keepCopies(ctx) })
	loops.Go(func() {
		for within.Pause(ctx, verifyEvery) {
			s.verify(ctx, 0)
		}
	})
	for within.Pause(ctx, cleanEvery) {
		err := within.Limit(ctx, cleanEvery, func(ctx context.Context) (err error) {
			if s.cfg.State.IsLeader() {
				err = s.forget(s.asNode(ctx))
			}
			_, sweepErr := s.sweep(ctx, false)
			return errors.Join(err, sweepErr)
		})
		if err != nil && ctx.Err() == nil {
			s.cfg.Logger.Warn("unused bundles could not be removed", "error", err)
		}
	}
}

// Clean runs the cleanup now, on every server that is up.
func (s *Store) Clean(ctx context.Context) ([]api.StoreUsage, error) {
	// A full disk refuses the write, but a sweep may free space.
	if err := s.forget(ctx); err != nil && api.CodeOf(err) != api.CodeDiskFull {
		return nil, err
	}
	return peering.SweepStore.Do(ctx, s.cfg.Calls, peering.Empty{})
}

// need notes the use of a pin or a tree.
func (s *Store) need(key string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.needed[key] = s.cfg.Now()
}

// expire reports whether nothing has needed a pin or a tree for an hour. If so, the next user of the
// tree starts an attempt, which waits for the lock of its removal.
func (s *Store) expire(key string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cfg.Now().Sub(cmp.Or(s.needed[key], s.opened)) < chunks.Grace {
		return false
	}
	delete(s.needed, key)
	delete(s.attempts, key)
	return true
}

// survey notes the use of all that is needed now. It returns a view that the leader has confirmed: a
// server that is behind or cut off removes nothing.
func (s *Store) survey(ctx context.Context) (*state.View, error) {
	v, err := s.cfg.State.ConsistentView(ctx)
	if err != nil {
		return nil, err
	}
	running, err := s.cfg.Running()
	for _, digest := range slices.AppendSeq(running, maps.Keys(v.BundlesInUse())) {
		s.need(digest)
		if b, ok := v.Bundle(digest); ok {
			s.need(pinOf(b.Manifest))
		}
	}
	s.mu.Lock()
	noted := slices.Collect(maps.Keys(s.needed))
	s.mu.Unlock()
	for _, key := range noted {
		s.expire(key) // also the notes about bundles that never came to this node
	}
	return v, err
}

// forget removes the records of the bundles that were neither used nor pushed for an hour.
func (s *Store) forget(ctx context.Context) error {
	v, err := s.survey(ctx)
	if err != nil {
		return err
	}
	c := state.ForgetBundles{Before: s.cfg.Now().Add(-chunks.Grace).UTC()}
	for b := range v.Bundles() {
		if b.PushedAt.Before(c.Before) && s.expire(b.Digest) {
			c.Digests = append(c.Digests, b.Digest)
		}
	}
	if len(c.Digests) == 0 {
		return nil
	}
	return s.cfg.State.ForgetBundles(ctx, c)
}

// Sweep implements peering.Store.
func (s *Store) Sweep(ctx context.Context) (api.StoreUsage, error) {
	defer s.recheck.Store(true)
	return s.sweep(ctx, true)
}

// sweep cleans up, and mends the trees that programs start from. If thorough, it also mends those
// that only a rollback needs.
func (s *Store) sweep(ctx context.Context, thorough bool) (api.StoreUsage, error) {
	usage := api.StoreUsage{Node: s.nameOf(s.cfg.State.ID()), Quota: int64(s.cfg.Quota)}
	err := s.whileOpen(ctx, func(ctx context.Context) error {
		v, err := s.survey(ctx)
		if err != nil {
			return err
		}
		var sweepErr, usedErr error
		err = errors.Join(s.sweepPins(ctx, v), s.sweepTrees(ctx))
		usage.Freed, sweepErr = s.cfg.Chunks.Sweep(ctx)
		used, current := v.BundlesInUse(), users(v)
		for b := range v.Bundles() {
			if len(current[b.Digest]) > 0 || thorough && used[b.Digest] {
				s.mend(ctx, b)
			}
		}
		usage.Used, usedErr = s.cfg.Chunks.Used()
		return errors.Join(err, sweepErr, usedErr)
	})
	return usage, err
}

// sweepPins removes the pins of forgotten bundles. It completes the others, after damage to the disk.
func (s *Store) sweepPins(ctx context.Context, v *state.View) error {
	recorded := map[string]*api.Bundle{}
	for b := range v.Bundles() {
		recorded[pinOf(b.Manifest)] = b
	}
	pins, err := s.cfg.Chunks.Pins(pinPrefix)
	for _, pin := range pins {
		if b, ok := recorded[pin]; !ok {
			err = errors.Join(err, s.removeExpired(ctx, pin, func() error { return s.cfg.Chunks.Unpin(pin) }))
		} else if !s.cfg.Chunks.Complete(pin) {
			if err := s.Hold(ctx, b, ""); err != nil {
				s.cfg.Logger.Warn("this server's copy of a bundle is incomplete", "bundle", b.Digest, "error", err)
			}
		}
	}
	return err
}

func (s *Store) sweepTrees(ctx context.Context) error {
	trees, err := os.ReadDir(s.cfg.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	removed := false
	for _, tree := range trees {
		name, _, _ := strings.Cut(tree.Name(), ".") // an unfinished tree has a suffix
		if digest := api.DigestPrefix + name; api.ValidDigest(digest) {
			err = errors.Join(err, s.removeExpired(ctx, digest, func() error {
				removed = true
				return bundle.RemoveTree(s.treeOf(digest))
			}))
		}
	}
	if removed {
		err = errors.Join(err, bundle.SweepPool(s.pool()))
	}
	return err
}

func (s *Store) removeExpired(ctx context.Context, key string, remove func() error) error {
	return s.locked(ctx, key, func() error {
		if !s.expire(key) {
			return nil
		}
		return remove()
	})
}
