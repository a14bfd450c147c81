package backup

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/tenement-fleet/tenement/runtime/chunks"
)

const (
	uploads   = 4
	askBefore = 128 << 10 // sending a smaller chunk costs little more than asking for it
)

// Writer uploads several chunks at once. They are stored only when Close has returned nil.
type Writer struct {
	// Resume skips large chunks that the repository has. It thus repairs no damage inside them.
	Resume bool

	repository *Repository
	ctx        context.Context // ends with the first failure
	group      *errgroup.Group
	sent       atomic.Int64
}

// NewWriter returns a writer whose uploads end with ctx. The caller must close it.
func (r *Repository) NewWriter(ctx context.Context) *Writer {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(uploads)
	return &Writer{repository: r, ctx: ctx, group: group}
}

// Put starts an upload and keeps c. Its error may be that of an earlier chunk.
func (w *Writer) Put(ctx context.Context, c chunks.Chunk) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	return w.start(c) //nolint:contextcheck // the upload outlives this call
}

func (w *Writer) start(c chunks.Chunk) error {
	w.group.Go(func() error {
		if w.Resume && len(c.Packed) >= askBefore && w.repository.hasWhole(w.ctx, c) {
			return nil
		}
		err := w.repository.Put(w.ctx, c)
		if err == nil {
			w.sent.Add(int64(len(c.Packed)))
		}
		return err
	})
	return context.Cause(w.ctx)
}

// Close waits for the uploads and returns the first error.
func (w *Writer) Close() error { return w.group.Wait() }

// Sent returns how many compressed bytes are stored so far.
func (w *Writer) Sent() int64 { return w.sent.Load() }

// PutStream stores content of any length, and returns its chunks in order.
func (r *Repository) PutStream(ctx context.Context, from io.Reader) (ids []chunks.ID, err error) {
	w := r.NewWriter(ctx)
	defer func() { err = cmp.Or(err, w.Close()) }()
	var piece bytes.Buffer
	for {
		piece.Reset()
		if n, err := piece.ReadFrom(io.LimitReader(from, chunks.MaxSize)); err != nil || n == 0 {
			return ids, err
		}
		c := chunks.Pack(piece.Bytes())
		if err := w.Put(ctx, c); err != nil {
			return nil, err
		}
		ids = append(ids, c.ID)
	}
}

// GetStream writes what [Repository.PutStream] has stored.
func (r *Repository) GetStream(ctx context.Context, ids []chunks.ID, to io.Writer) error {
	for _, id := range ids {
		content, err := r.Get(ctx, id)
		if err != nil {
			return err
		}
		if _, err := to.Write(content); err != nil {
			return err
		}
	}
	return nil
}
