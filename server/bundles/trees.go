package bundles

import (
	"context"
	"fmt"
	"maps"
	"os"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/within"
	"github.com/tenement-fleet/tenement/runtime/bundle"
	"github.com/tenement-fleet/tenement/runtime/chunks"
)

const (
	// sourceWait is how long a fetch waits for a server that is up but does not answer.
	sourceWait = 10 * time.Second
	// failureKept is how long Prepare reports a failure before it tries again.
	failureKept = 3 * time.Second
)

// attempt is one try to fetch and unpack a tree.
type attempt struct {
	done  chan struct{} // closed when the other fields are set
	err   error
	ended time.Time
}

func (a *attempt) finished() bool {
	select {
	case <-a.done:
		return true
	default:
		return false
	}
}

// Dir returns the directory of a bundle, which it fetches and unpacks once. Trees share their files,
// so nobody may change them. The work goes on for other callers when ctx ends.
func (s *Store) Dir(ctx context.Context, digest string) (string, error) {
	a, err := s.attemptAt(digest, 0)
	if err != nil {
		return "", err
	}
	select {
	case <-a.done:
		return s.treeOf(digest), a.err
	case <-ctx.Done():
		return "", api.Errorf(api.CodeTimeout, "wait for bundle %s: %w", api.ShortDigest(digest), context.Cause(ctx))
	}
}

// Prepare is Dir without the wait. Its error is that of an attempt which has just failed.
func (s *Store) Prepare(digest string) (ready bool, err error) {
	a, err := s.attemptAt(digest, failureKept)
	if err != nil || !a.finished() {
		return false, err
	}
	return a.err == nil, a.err
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// attemptAt returns the attempt that runs, has succeeded or has failed within keep. Else it starts one.
func (s *Store) attemptAt(digest string, keep time.Duration) (*attempt, error) {
	if _, err := chunks.ParseID(digest); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.life.Err() != nil {
		return nil, errClosed
	}
	s.needed[digest] = s.cfg.Now()
	a := s.attempts[digest]
	if a != nil && (!a.finished() || a.err == nil && exists(s.treeOf(digest)) || a.err != nil && time.Since(a.ended) < keep) {
		return a, nil
	}
	a = &attempt{done: make(chan struct{})}
	s.attempts[digest] = a
	s.work.Go(func() {
		defer close(a.done)
		a.err = within.Limit(s.life, transferLimit, func(ctx context.Context) error { return s.makeTree(ctx, digest) })
		a.ended = time.Now()
	})
	return a, nil
}

func (s *Store) makeTree(ctx context.Context, digest string) error {
	return s.locked(ctx, digest, func() error {
		if exists(s.treeOf(digest)) {
			return nil
		}
		if err := os.MkdirAll(s.pool(), 0o700); err != nil {
			return chunks.WriteError("create directory of bundles", err)
		}
		return s.unpack(ctx, digest, bundle.Destination{Dir: s.treeOf(digest), Pool: s.pool()})
	})
}

// mend restores the files that somebody has changed or removed in a bundle's tree, if this node has one.
func (s *Store) mend(ctx context.Context, b *api.Bundle) {
	to := bundle.Destination{Dir: s.treeOf(b.Digest), Pool: s.pool(), KeepFree: freeAfterFetch}
	if !exists(to.Dir) {
		return
	}
	err := s.locked(ctx, b.Digest, func() error {
		return s.use(ctx, b, s.fetcher("", chunks.Limits{KeepFree: freeAfterFetch}), func(stored *bundle.Stored) error {
			mended, err := stored.Mend(ctx, to)
			if mended > 0 {
				s.cfg.Logger.Warn("files of a bundle were changed or removed on this server, and are restored", "bundle", b.Digest, "files", mended)
			}
			return err
		})
	})
	if err != nil && ctx.Err() == nil {
		s.cfg.Logger.Warn("the files of a bundle could not be checked", "bundle", b.Digest, "error", err)
	}
}

// Copy writes a private, writable copy of a bundle. The directory must not exist, and appears whole.
func (s *Store) Copy(ctx context.Context, digest, dir string) error {
	return s.unpack(ctx, digest, bundle.Destination{Dir: dir})
}

// unpack ignores the quota: the cluster has accepted the bundle, and an instance needs it.
func (s *Store) unpack(ctx context.Context, digest string, to bundle.Destination) error {
	to.KeepFree = freeAfterFetch
	err := s.whileOpen(ctx, func(ctx context.Context) error {
		return patiently(ctx, sourceWait, func() error {
			b, err := s.record(ctx, digest)
			if err != nil {
				return err
			}
			from := s.fetcher("", chunks.Limits{KeepFree: freeAfterFetch})
			return s.use(ctx, b, from, func(stored *bundle.Stored) error { return stored.Unpack(ctx, to) })
		})
	})
	if err != nil {
		return fmt.Errorf("unpack bundle %s: %w", api.ShortDigest(digest), err)
	}
	return nil
}

const (
	prefetchLook  = 2 * time.Second
	prefetchAgain = time.Minute // after a failure, or without any change
)

// prefetch keeps the trees of this node's instances ready. So a server that returns has the files
// before a sleeper's first request.
func (s *Store) prefetch(ctx context.Context) {
	var seen uint64
	asked := map[string]time.Time{}
	for within.Pause(ctx, prefetchLook) {
		v, before := s.cfg.State.View(), len(asked)
		maps.DeleteFunc(asked, func(_ string, at time.Time) bool { return time.Since(at) > prefetchAgain })
		if v.Index() == seen && len(asked) == before || len(v.BundlesInUse()) == 0 {
			continue
		}
		seen = v.Index()
		for in := range v.InstancesOn(s.cfg.State.ID()) {
			if svc, ok := v.ServiceOf(in); ok && svc.RunBundle() != "" && asked[svc.RunBundle()].IsZero() {
				asked[svc.RunBundle()] = time.Now()
				_, _ = s.Prepare(svc.RunBundle()) // the instance's start reports a failure
			}
		}
	}
}
