package bundles

import (
	"context"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/bundle"
	"github.com/tenement-fleet/tenement/runtime/chunks"
)

// Export hands every chunk of a bundle to put. It fetches the bundle first if this node lacks it.
func (s *Store) Export(ctx context.Context, b *api.Bundle, put func(context.Context, chunks.Chunk) error) error {
	return s.whileOpen(ctx, func(ctx context.Context) error {
		return s.use(ctx, b, s.fetcher("", s.pushLimits()), func(stored *bundle.Stored) error {
			for _, id := range stored.Chunks {
				content, err := s.cfg.Chunks.Get(id)
				if err == nil {
					err = put(ctx, chunks.Pack(content))
				}
				if err != nil {
					return err
				}
			}
			return nil
		})
	})
}

// Import pushes a bundle from a source outside the cluster.
func (s *Store) Import(ctx context.Context, b *api.Bundle, get bundle.Source) error {
	err := s.whileOpen(ctx, func(ctx context.Context) error {
		_, err := bundle.Load(s.cfg.Chunks, b, func(ids []chunks.ID) error {
			for _, id := range ids {
				content, err := get(ctx, id)
				if err == nil {
					err = s.cfg.Chunks.Put(chunks.Pack(content), s.pushLimits())
				}
				if err != nil {
					return err
				}
			}
			return nil
		})
		return err
	})
	if err == nil {
		_, err = s.PutBundle(ctx, b)
	}
	return err
}
