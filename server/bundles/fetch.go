package bundles

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/within"
	"github.com/tenement-fleet/tenement/runtime/bundle"
	"github.com/tenement-fleet/tenement/runtime/chunks"
)

const (
	fetchBatch = 64 // chunks in one request
	fetchWait  = 2 * time.Minute
)

// SendChunks implements peering.Store.
func (s *Store) SendChunks(w io.Writer, ids []chunks.ID) error { return s.cfg.Chunks.GetStream(w, ids) }

// Hold implements peering.Store.
func (s *Store) Hold(ctx context.Context, b *api.Bundle, from string) error {
	return s.whileOpen(ctx, func(ctx context.Context) error {
		err := s.use(ctx, b, s.fetcher(from, s.pushLimits()), func(*bundle.Stored) error { return nil })
		if err == nil {
			s.mend(ctx, b)
		}
		return err
	})
}

// use fetches what this node lacks of a bundle, calls f, and pins the bundle. Callers take turns to
// fetch, so a server fetches a bundle once. If a chunk is damaged, use replaces it and starts again.
func (s *Store) use(ctx context.Context, b *api.Bundle, from *fetcher, f func(*bundle.Stored) error) error {
	pin := pinOf(b.Manifest)
	from.choose(b)
	for try := 1; ; try++ {
		var stored *bundle.Stored
		err := s.locked(ctx, pin, func() (err error) {
			stored, err = bundle.Load(s.cfg.Chunks, b, func(ids []chunks.ID) error { return from.fetch(ctx, ids) })
			return err
		})
		if err == nil {
			err = f(stored)
		}
		if err == nil {
			return s.locked(ctx, pin, func() error {
				s.need(pin)
				return s.cfg.Chunks.Pin(pin, stored.Chunks)
			})
		}
		if !errors.Is(err, chunks.ErrDamaged) || try > 1 {
			return err
		}
		s.verify(ctx, 1) // damage seldom hits one chunk alone
	}
}

// verify removes the damaged chunks of the whole store. Known is the number that were found before.
func (s *Store) verify(ctx context.Context, known int) {
	damaged, err := s.cfg.Chunks.Verify(ctx)
	if damaged += known; damaged > 0 {
		s.cfg.Logger.Warn("damaged chunks were removed, and are fetched again from other servers: check this disk", "chunks", damaged)
	}
	if err != nil && ctx.Err() == nil {
		s.cfg.Logger.Warn("the stored chunks could not be verified", "error", err)
	}
}

// fetcher gets the chunks of one bundle from the other nodes.
type fetcher struct {
	*Store
	digest  string
	first   string
	limits  chunks.Limits
	nodes   []string // to ask, in this order
	failure error    // of the last node that failed
}

func (s *Store) fetcher(first string, limits chunks.Limits) *fetcher {
	return &fetcher{Store: s, first: first, limits: limits}
}

func (f *fetcher) choose(b *api.Bundle) {
	f.digest = b.Digest
	f.nodes = slices.DeleteFunc(f.ranked(b), func(node string) bool { return node == f.first || node == f.cfg.State.ID() })
	if f.first != "" && f.first != f.cfg.State.ID() {
		f.nodes = slices.Insert(f.nodes, 0, f.first)
	}
}

// fetch asks each node for all that is still missing. A node's failure costs the rest of its turn.
func (f *fetcher) fetch(ctx context.Context, ids []chunks.ID) error {
	for i := 0; i < len(f.nodes) && len(ids) > 0; i++ {
		node := f.nodes[i]
		err := f.whileUp(ctx, node, func(ctx context.Context) error { return f.fetchFrom(ctx, node, ids) })
		if ofThisDisk(err) || ctx.Err() != nil {
			return cmp.Or(ctx.Err(), err)
		}
		if err != nil {
			f.failure = fmt.Errorf("fetch from server %s: %w", f.nameOf(node), err)
		}
		ids = f.cfg.Chunks.Missing(ids)
	}
	switch {
	case len(ids) == 0:
		return nil
	case f.failure != nil:
		return api.Errorf(api.CodeUnavailable, "get chunk %s: %w: %s", api.ShortDigest(ids[0].String()), chunks.ErrMissing, f.failure.Error())
	default:
		return api.Errorf(api.CodeNotFound, "get chunk %s: %w on every server that is up: %s",
			api.ShortDigest(ids[0].String()), chunks.ErrMissing, cure(f.cfg.State.View(), f.digest))
	}
}

// ofThisDisk reports whether a fetch has failed to write. No other source would help then.
func ofThisDisk(err error) bool {
	return api.CodeOf(err) == api.CodeDiskFull || errors.As(err, new(*os.PathError)) || errors.As(err, new(*os.LinkError))
}

func (f *fetcher) fetchFrom(ctx context.Context, node string, ids []chunks.ID) error {
	for batch := range slices.Chunk(ids, fetchBatch) {
		if err := within.Limit(ctx, fetchWait, func(ctx context.Context) error {
			body, err := f.cfg.Calls.Client.FetchChunks(ctx, node, f.cfg.Chunks.Missing(batch)) // another bundle may have brought some
			if err != nil {
				return err
			}
			defer body.Close() //nolint:errcheck // only read
			const most = fetchBatch * chunks.MaxFrame
			stream := &io.LimitedReader{R: body, N: most}
			defer func() { f.fetched.Add(float64(most - stream.N)) }()
			return f.cfg.Chunks.PutStream(ctx, stream, f.limits)
		}); err != nil {
			return err
		}
	}
	return nil
}
