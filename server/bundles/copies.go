package bundles

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/internal/within"
	"github.com/tenement-fleet/tenement/runtime/chunks"
	"github.com/tenement-fleet/tenement/server/peering"
)

const (
	copies = 3
	// transferLimit bounds the way of one bundle to one server.
	transferLimit = 30 * time.Minute
)

// up returns this node and the others that are up.
func (s *Store) up() []string { return append(s.cfg.Calls.Others(), s.cfg.State.ID()) }

// ranked returns the nodes that are up, in an order that depends on the bundle. Copies go to the first
// nodes, and fetches ask those first.
func (s *Store) ranked(b *api.Bundle) []string {
	return slices.SortedFunc(slices.Values(s.up()), func(one, other string) int {
		x, y := chunks.Sum([]byte(b.Digest+one)), chunks.Sum([]byte(b.Digest+other))
		return bytes.Compare(x[:], y[:])
	})
}

// spread has more nodes hold a bundle until it has its copies, and returns all holders. The next node
// takes the place of one that fails.
func (s *Store) spread(ctx context.Context, b *api.Bundle, holders []string) ([]string, error) {
	candidates := s.ranked(b)
	want := min(copies, len(candidates))
	candidates = slices.DeleteFunc(candidates, func(node string) bool { return slices.Contains(holders, node) })
	var failure error
	for len(holders) < want && len(candidates) > 0 {
		errs := make([]error, min(want-len(holders), len(candidates)))
		var asking sync.WaitGroup
		for i := range errs {
			asking.Go(func() { errs[i] = s.askToHold(ctx, candidates[i], b) })
		}
		asking.Wait()
		for i, err := range errs {
			if err == nil {
				holders = append(holders, candidates[i])
			} else if api.CodeOf(failure) != api.CodeUnavailable { // keep the error that may pass
				failure = err
			}
		}
		candidates = candidates[len(errs):]
	}
	if len(holders) < want {
		return nil, api.Errorf(api.CodeOf(failure), "only %d of %d servers could store it: %w", len(holders), want, failure)
	}
	return holders, nil
}

func (s *Store) askToHold(ctx context.Context, node string, b *api.Bundle) error {
	ctx, cancel := context.WithTimeout(ctx, transferLimit)
	defer cancel()
	err := s.whileUp(ctx, node, func(ctx context.Context) error {
		return peering.Err(peering.HoldBundle.At(ctx, s.cfg.Calls, node, *b))
	})
	if _, answered := errors.AsType[*api.Error](err); err != nil && !answered {
		err = api.Errorf(api.CodeUnavailable, "%w", err)
	}
	return s.on(node, err)
}

// Held implements peering.Store.
func (s *Store) Held(manifests []string) []string {
	return slices.DeleteFunc(slices.Clone(manifests), func(m string) bool { return !s.cfg.Chunks.Complete(pinOf(m)) })
}

// holders asks all nodes which of the bundles they have. It returns the nodes by manifest.
func (s *Store) holders(ctx context.Context, all ...*api.Bundle) map[string][]string {
	if len(all) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, askWait)
	defer cancel()
	var manifests []string
	for _, b := range all {
		manifests = append(manifests, b.Manifest)
	}
	answers := peering.HeldBundles.Gather(ctx, s.cfg.Calls, manifests)
	answers[s.cfg.State.ID()] = s.Held(manifests)
	holders := map[string][]string{}
	for node, held := range answers {
		for _, manifest := range held {
			holders[manifest] = append(holders[manifest], node)
		}
	}
	return holders
}

// repair gives every bundle its copies back. It returns the bundles for which that failed.
func (s *Store) repair(ctx context.Context) (short []shortage) {
	all := slices.Collect(s.cfg.State.View().Bundles())
	holders := s.holders(ctx, all...)
	for _, b := range all {
		if _, ok := s.cfg.State.View().Bundle(b.Digest); !ok {
			continue // the cleanup has removed it meanwhile
		}
		_, err := s.spread(ctx, b, holders[b.Manifest])
		lost := len(holders[b.Manifest]) == 0 && api.CodeOf(err) == api.CodeNotFound
		// An old revision that is lost would raise an alarm which nobody can end.
		if err != nil && ctx.Err() == nil && (!lost || len(users(s.cfg.State.View())[b.Digest]) > 0) {
			s.cfg.Logger.Warn("a bundle has too few copies", "bundle", b.Digest, "error", err)
			short = append(short, shortage{b, lost, err})
		}
	}
	return short
}

const (
	repairLook  = time.Second // between two looks at the servers that are up
	repairEvery = time.Minute
)

// keepCopies repairs while this node leads: when servers or bundles come or go, soon after a failure,
// and from time to time.
func (s *Store) keepCopies(ctx context.Context) {
	var seen []string
	var due time.Time
	var backoff time.Duration
	for within.Pause(ctx, repairLook) {
		if !s.cfg.State.IsLeader() {
			seen = nil
			s.short.Set(0)
			s.found.Store(nil)
			continue
		}
		if now := s.situation(); s.recheck.Swap(false) || !slices.Equal(now, seen) {
			seen, backoff = now, repairLook
		} else if time.Now().Before(due) {
			continue
		}
		servers := serversUp(s.cfg.State.View())
		short := s.repair(ctx)
		s.found.Store(&findings{servers, short})
		s.short.Set(float64(len(short)))
		if backoff = min(2*backoff, repairEvery); len(short) == 0 {
			backoff = repairEvery
		}
		due = time.Now().Add(backoff)
	}
}

// situation changes whenever a repair may be needed. It includes the bundles, because a server may
// join between a push's copying and its record.
func (s *Store) situation() []string {
	v := s.cfg.State.View()
	all := serversUp(v)
	for b := range v.Bundles() {
		all = append(all, b.Manifest, b.PushedAt.String())
	}
	return all
}

// serversUp changes whenever a server comes or goes.
func serversUp(v *state.View) (all []string) {
	for n := range v.Nodes() {
		if n.Reachable() {
			all = append(all, n.ID, n.StatusSince.String())
		}
	}
	return all
}
