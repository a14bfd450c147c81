package bundle

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/chunks"
)

// Cluster takes a push. The API's client implements it, and repeats calls at other servers.
type Cluster interface {
	MissingChunks(ctx context.Context, q api.ChunkQuery) (*api.MissingChunks, error)
	PutChunks(ctx context.Context, stream []byte) error
	// PutBundle fails with [api.CodeNotFound] if a chunk is missing.
	PutBundle(ctx context.Context, b *api.Bundle) (*api.Bundle, error)
}

// Progress says how far a push is.
type Progress struct {
	// Done and Total count the bytes that the cluster lacked, before compression. Total grows if a
	// server is lost with chunks that it had taken.
	Done, Total int64
	// Sent counts the bytes after compression.
	Sent int64
}

// Result is a finished push.
type Result struct {
	Bundle *api.Bundle
	Sent   int64 // bytes of compressed chunks
}

const (
	batchSize     = 1 << 20 // before compression; a batch ends with the chunk that reaches it
	batchesAtOnce = 4
	pushRounds    = 5
)

// Push sends the chunks that the cluster lacks, and has the bundle recorded. So a second push goes on
// where a broken one stopped. Report may be nil; its calls never overlap.
func Push(ctx context.Context, to Cluster, t *Tree, report func(Progress)) (_ Result, err error) {
	p := pusher{to: to, report: report}
	if !t.image {
		if p.root, err = os.OpenRoot(t.dir); err != nil {
			return Result{}, fmt.Errorf("push bundle: %w", err)
		}
		defer p.root.Close() //nolint:errcheck // only read
	}
	var stored *api.Bundle
	for range pushRounds {
		if err = p.upload(ctx, t.sources); err != nil {
			break
		}
		if stored, err = to.PutBundle(ctx, &t.Bundle); api.CodeOf(err) != api.CodeNotFound {
			break
		}
	}
	if errors.Is(err, ErrChanged) {
		t.cache.drop() // it may have hidden the change
	}
	if err != nil {
		err = fmt.Errorf("push bundle %s: %w", api.ShortDigest(t.Bundle.Digest), err)
	}
	return Result{stored, p.progress.Sent}, err
}

type pusher struct {
	to     Cluster
	root   *os.Root
	report func(Progress)

	mu       sync.Mutex
	progress Progress
}

func (p *pusher) advance(by Progress) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.progress = Progress{p.progress.Done + by.Done, p.progress.Total + by.Total, p.progress.Sent + by.Sent}
	if p.report != nil {
		p.report(p.progress)
	}
}

func (p *pusher) upload(ctx context.Context, all []source) error {
	var missing []source
	size, room := int64(0), int64(math.MaxInt64)
	for some := range slices.Chunk(all, api.MaxChunkQuery) {
		var q api.ChunkQuery
		for _, s := range some {
			q.Chunks = append(q.Chunks, s.id.String())
		}
		answer, err := p.to.MissingChunks(ctx, q)
		if err != nil {
			return err
		}
		for _, i := range answer.Missing {
			if i < 0 || i >= len(some) {
				return fmt.Errorf("the server wants chunk %d of %d", i, len(some))
			}
			missing, size = append(missing, some[i]), size+some[i].size
		}
		room = min(room, answer.Room)
	}
	if size > room {
		if err := p.checkRoom(ctx, missing); err != nil {
			return err
		}
	}
	p.advance(Progress{Total: size})
	return p.eachBatch(ctx, missing, func(ctx context.Context, stream []byte, size int64) error {
		err := p.to.PutChunks(ctx, stream)
		if err == nil {
			p.advance(Progress{Done: size, Sent: int64(len(stream))})
		}
		return err
	})
}

// checkRoom asks whether the chunks fit after compression. A push that is too large would otherwise
// fill the store, and keep smaller ones out for an hour.
func (p *pusher) checkRoom(ctx context.Context, missing []source) error {
	var packed atomic.Int64
	err := p.eachBatch(ctx, missing, func(_ context.Context, stream []byte, _ int64) error {
		packed.Add(int64(len(stream)))
		return nil
	})
	if err == nil {
		_, err = p.to.MissingChunks(ctx, api.ChunkQuery{Size: packed.Load()})
	}
	return err
}

// eachBatch reads and compresses chunks, and calls use with several batches at once.
func (p *pusher) eachBatch(ctx context.Context, rest []source, use func(ctx context.Context, stream []byte, size int64) error) error {
	batches, running := errgroup.WithContext(ctx)
	batches.SetLimit(batchesAtOnce)
	for len(rest) > 0 && running.Err() == nil {
		var batch []source
		var size int64
		for len(rest) > 0 && size < batchSize {
			batch, size, rest = append(batch, rest[0]), size+rest[0].size, rest[1:]
		}
		batches.Go(func() error {
			var stream []byte
			for _, s := range batch {
				c, err := s.pack(p.root)
				if err != nil {
					return err
				}
				stream = c.AppendFrame(stream)
			}
			return use(running, stream, size)
		})
	}
	return cmp.Or(batches.Wait(), ctx.Err())
}

func (s source) pack(root *os.Root) (chunks.Chunk, error) {
	if s.stream != nil {
		content := make([]byte, s.size)
		_, err := s.stream.ReadAt(content, s.offset)
		return chunks.Pack(content), err
	}
	if s.segment == nil {
		return chunks.Pack(s.content), nil
	}
	return s.segment.packAt(root, s.offset, s.piece)
}
