package bundles

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/runtime/bundle"
	"github.com/tenement-fleet/tenement/runtime/chunks"
	"github.com/tenement-fleet/tenement/server/peering"
)

const (
	// askWait bounds a question to all other servers. A silent server counts as having nothing.
	askWait = 5 * time.Second
	// downWait is long enough for an election, and for the leader to notice a dead server.
	downWait = 30 * time.Second
)

// MissingChunks says which chunks no server has. So a push can go on at any server.
func (s *Store) MissingChunks(ctx context.Context, q api.ChunkQuery) (*api.MissingChunks, error) {
	if err := s.checkCluster(ctx); err != nil {
		return nil, err
	}
	if len(q.Chunks) > api.MaxChunkQuery {
		return nil, api.Errorf(api.CodeTooLarge, "look for chunks: got %d, want at most %d", len(q.Chunks), api.MaxChunkQuery)
	}
	ids := make([]chunks.ID, len(q.Chunks))
	for i, digest := range q.Chunks {
		if err := ids[i].UnmarshalText([]byte(digest)); err != nil {
			return nil, err
		}
	}
	all, err := s.clusterStock(ctx, peering.StockQuery{Chunks: ids, Size: q.Size})
	if err != nil {
		return nil, err
	}
	out, missing := &api.MissingChunks{Missing: []int{}, Room: all.Room}, setOf(all.Missing)
	for i, id := range ids {
		if missing[id] {
			out.Missing = append(out.Missing, i)
		}
	}
	return out, nil
}

// Stock implements peering.Store.
func (s *Store) Stock(q peering.StockQuery) peering.Stock {
	room, err := s.cfg.Chunks.Room(q.Size, s.pushLimits())
	refusal, _ := errors.AsType[*api.Error](s.on(s.cfg.State.ID(), err))
	return peering.Stock{Missing: s.cfg.Chunks.Missing(q.Chunks), Room: room, Refusal: refusal}
}

// clusterStock returns the chunks that all servers lack. Its room is what fits on this server and on
// the two others with the most room.
func (s *Store) clusterStock(ctx context.Context, q peering.StockQuery) (peering.Stock, error) {
	all := s.Stock(q)
	var others []peering.Stock
	if q.Chunks = all.Missing; len(q.Chunks) > 0 || q.Size > 0 {
		ctx, cancel := context.WithTimeout(ctx, askWait)
		defer cancel()
		for _, answer := range peering.ChunkStock.Gather(ctx, s.cfg.Calls, q) {
			others = append(others, answer...)
		}
	}
	slices.SortFunc(others, func(a, b peering.Stock) int { return cmp.Compare(b.Room, a.Room) })
	for i, other := range others {
		lacks := setOf(other.Missing)
		all.Missing = slices.DeleteFunc(all.Missing, func(id chunks.ID) bool { return !lacks[id] })
		if i < copies-1 {
			all.Room, all.Refusal = min(all.Room, other.Room), cmp.Or(all.Refusal, other.Refusal)
		}
	}
	if all.Refusal != nil {
		return all, all.Refusal
	}
	return all, nil
}

func setOf[T comparable](list []T) map[T]bool {
	set := make(map[T]bool, len(list))
	for _, item := range list {
		set[item] = true
	}
	return set
}

// checkCluster fails early if a push can't be recorded: this server reaches no leader, or a member
// is too old. It also brings this server's list of nodes up to date.
func (s *Store) checkCluster(ctx context.Context) error {
	v, err := s.cfg.State.ConsistentView(ctx)
	if err != nil {
		return err
	}
	return v.Allows(&state.Command{PutBundle: &state.PutBundle{}})
}

// PutChunks stores a stream of chunks on this server.
func (s *Store) PutChunks(ctx context.Context, stream []byte) error {
	return s.whileOpen(ctx, func(ctx context.Context) error {
		return s.on(s.cfg.State.ID(), s.cfg.Chunks.PutStream(ctx, bytes.NewReader(stream), s.pushLimits()))
	})
}

// PutBundle checks a bundle, has three servers or all that are up store it, and then records it.
func (s *Store) PutBundle(ctx context.Context, b *api.Bundle) (out *api.Bundle, err error) {
	if err := cmp.Or(b.Validate(), s.checkCluster(ctx)); err != nil {
		return nil, err
	}
	err = s.whileOpen(ctx, func(ctx context.Context) error {
		return patiently(ctx, downWait, func() (err error) {
			out, err = s.commit(ctx, b)
			return err
		})
	})
	return out, err
}

func (s *Store) commit(ctx context.Context, b *api.Bundle) (*api.Bundle, error) {
	b = new(*b)
	err := s.use(ctx, b, s.fetcher("", s.pushLimits()), func(stored *bundle.Stored) (err error) {
		if b.Architectures, err = stored.Architectures(); err != nil {
			return err
		}
		// Another version of ten may cut the same files differently. Its manifest must not replace a
		// good one without proof.
		if have, ok := s.cfg.State.View().Bundle(b.Digest); ok && have.Manifest != b.Manifest {
			return stored.CheckFiles(ctx)
		}
		return nil
	})
	if errors.Is(err, chunks.ErrMissing) { // the client sends it again, whichever server is silent
		err = api.Errorf(api.CodeNotFound, "%w", err)
	}
	if err != nil {
		return nil, s.on(s.cfg.State.ID(), err)
	}
	s.mend(ctx, b)
	holders, err := s.spread(ctx, b, []string{s.cfg.State.ID()})
	if err != nil {
		return nil, err
	}
	record, err := s.cfg.State.PutBundle(ctx, b)
	if api.CodeOf(err) == api.CodeTimeout { // the outcome is unknown, and a repetition is harmless
		err = api.Errorf(api.CodeUnavailable, "%w", err)
	}
	if err != nil {
		return nil, err
	}
	return s.describe(record, holders, s.cfg.State.View().BundlesInUse()), nil
}

// PushDir stores a directory of this server as a bundle, whatever its ignore file says.
func (s *Store) PushDir(ctx context.Context, dir string) (*api.Bundle, error) {
	tree, err := bundle.Scan(ctx, dir, bundle.Options{All: true})
	if err != nil {
		return nil, err
	}
	return s.PushTree(ctx, tree)
}

// PushTree stores what this server has scanned as a bundle.
func (s *Store) PushTree(ctx context.Context, tree *bundle.Tree) (*api.Bundle, error) {
	var res bundle.Result
	err := patiently(ctx, downWait, func() (err error) {
		res, err = bundle.Push(s.asNode(ctx), s, tree, nil)
		return err
	})
	return res.Bundle, err
}

// CheckRoom returns an error unless the disk has room for more temporary bytes of a push.
func (s *Store) CheckRoom(more int64) error {
	_, err := s.cfg.Chunks.Room(more, chunks.Limits{KeepFree: freeAfterPush})
	return s.on(s.cfg.State.ID(), err)
}

// Bundles returns every bundle, with the servers that have it.
func (s *Store) Bundles(ctx context.Context) []*api.Bundle {
	v := s.cfg.State.View()
	all := slices.AppendSeq([]*api.Bundle{}, v.Bundles())
	holders, used := s.holders(ctx, all...), v.BundlesInUse()
	for i, b := range all {
		all[i] = s.describe(b, holders[b.Manifest], used)
	}
	return all
}

// Bundle returns one bundle, with the servers that have it.
func (s *Store) Bundle(ctx context.Context, digest string) (*api.Bundle, error) {
	b, err := s.record(ctx, digest)
	if err != nil {
		return nil, err
	}
	return s.describe(b, s.holders(ctx, b)[b.Manifest], s.cfg.State.View().BundlesInUse()), nil
}

func (s *Store) describe(record *api.Bundle, holders []string, used map[string]bool) *api.Bundle {
	b := *record
	b.InUse = used[b.Digest]
	for _, node := range holders {
		b.Servers = append(b.Servers, s.nameOf(node))
	}
	slices.Sort(b.Servers)
	return &b
}
