package moves

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/within"
	"github.com/tenement-fleet/tenement/runtime/chunks"
	"github.com/tenement-fleet/tenement/runtime/replica"
	"github.com/tenement-fleet/tenement/runtime/tree"
	"github.com/tenement-fleet/tenement/server/peering"
)

// SendChanges implements peering.Moves. The stream ends with a frame that has the picture's ID and no
// content. For small data that ID is zero.
func (c *Copier) SendChanges(ctx context.Context, q peering.ChangesQuery, to string, w io.Writer) error {
	k := key{q.Ref, to}
	base := c.bases.take(k)
	defer func() {
		if base != nil {
			c.bases.put(k, base, keepBase)
		}
	}()
	if err := c.awaitLeave(ctx, q, to); err != nil {
		return err
	}
	var frame []byte
	sink := replica.SinkFunc(func(_ context.Context, chunk chunks.Chunk) error {
		frame = chunk.AppendFrame(frame[:0])
		_, err := w.Write(frame)
		return err
	})
	if q.Since == (chunks.ID{}) {
		base = nil
		if err := c.cfg.Storage.ReadData(ctx, q.Ref, checkLarge); errors.Is(err, errSmall) || errors.Is(err, fs.ErrNotExist) {
			return sink(ctx, chunks.Chunk{})
		}
	} else if base == nil || base.ID != q.Since {
		return api.Errorf(api.CodeNotFound, "send changes of %s: this node has forgotten what it sent before", q.Ref)
	}
	base, err := c.capture(ctx, q, base, sink)
	if err != nil {
		return err
	}
	if err = sink(ctx, chunks.Chunk{ID: base.ID}); err == nil && q.Final {
		base = nil
		c.cfg.Sent(q.Ref)
	}
	return err
}

// checkLarge returns errSmall if an archive would carry a directory quickly. An archive has holes as
// zeros, and each name costs about as much as a page.
func checkLarge(_ context.Context, root *os.Root) error {
	left, enough := int64(small), errors.New("large enough")
	err := tree.WalkData(root, func(e tree.Entry, err error) error {
		if err == nil { // the program may remove files meanwhile
			left -= max(e.Size(), 4<<10)
		}
		if left <= 0 {
			return enough
		}
		return nil
	})
	if errors.Is(err, enough) {
		return nil
	}
	return errSmall
}

// awaitLeave waits for the program's end here. The caller's retries would add to the pause.
func (c *Copier) awaitLeave(ctx context.Context, q peering.ChangesQuery, to string) error {
	began := time.Now()
	return within.Poll(ctx, func() (bool, error) {
		err := c.cfg.MaySend(q, to)
		if api.CodeOf(err) == api.CodeConflict && time.Since(began) < endWait {
			return false, nil
		}
		return true, err
	})
}

func (c *Copier) capture(ctx context.Context, q peering.ChangesQuery, base *replica.Picture, to replica.Sink) (*replica.Picture, error) {
	if base == nil {
		select {
		case c.sends <- struct{}{}:
			defer func() { <-c.sends }()
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
	var p *replica.Picture
	err := c.cfg.Storage.ReadData(ctx, q.Ref, func(ctx context.Context, root *os.Root) (err error) {
		p, err = replica.Capture(ctx, root, to, replica.CaptureOptions{Base: base, Ahead: !q.Final, Limit: c.limitOf(q)})
		return err
	})
	return p, err
}
