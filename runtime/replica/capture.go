package replica

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/tenement-fleet/tenement/runtime/chunks"
)

// ErrChanged says that somebody wrote to a directory that should have been still.
var ErrChanged = errors.New("the data change although no program should be running")

// CaptureOptions are the options of [Capture]. The zero value sends all of a directory at rest.
type CaptureOptions struct {
	// Base comes from Capture or LoadBase. The destination must have all its chunks.
	Base *Picture
	// Still calls f while nothing changes the directory. The sink gets no call meanwhile. If Still is
	// nil, no program may have the files open during the whole capture.
	Still func(ctx context.Context, f func(context.Context) error) error
	// Ahead captures beside a running program, without Still. The picture may be torn, so it is only
	// good as a Base and as [RestoreOptions.Earlier].
	Ahead bool
	// Spool is the directory for a temporary file, which takes large changes during Still.
	Spool string
	// Room, if set, is called while that file grows. Its error ends the capture.
	Room  func() error
	Limit *Limit
}

// capture is one call of Capture.
type capture struct {
	CaptureOptions
	root    *os.Root
	now     func() time.Time
	key     *key
	buffers *buffers
	out     packer
	entries []entry // of the last pass
}

type buffers struct {
	read [128 << 10]byte // fits into the processor's cache
	pack [chunks.MaxSize]byte
}

var spareBuffers = sync.Pool{New: func() any { return new(buffers) }}

// Capture takes a picture of a directory, and gives the sink the chunks that the base lacks. The chunk
// with the picture's ID comes last. An unchanged directory has the ID of the base. The result is the base
// itself if there is nothing new for [Picture.SaveBase] either.
func Capture(ctx context.Context, root *os.Root, to Sink, o CaptureOptions) (*Picture, error) {
	p, err := captureAt(ctx, root, to, o, time.Now)
	if err != nil {
		return nil, fmt.Errorf("capture data: %w", err)
	}
	return p, nil
}

func captureAt(ctx context.Context, root *os.Root, to Sink, o CaptureOptions, now func() time.Time) (*Picture, error) {
	c := capture{CaptureOptions: o, root: root, now: now, buffers: spareBuffers.Get().(*buffers)}
	defer spareBuffers.Put(c.buffers)
	c.out = packer{to: to, limit: o.Limit, pages: c.buffers.pack[:0], spool: spool{dir: o.Spool, room: o.Room}}
	defer c.out.spool.close()
	if o.Base != nil && o.Base.key != nil {
		c.key, c.entries, c.out.there = o.Base.key, o.Base.entries, o.Base.Chunks()
	} else {
		c.key = new(key)
		_, _ = rand.Read(c.key[:]) // never fails
	}
	before := c.entries
	if err := c.passes(ctx); err != nil {
		return nil, err
	}
	if slices.Equal(before, c.entries) {
		return o.Base, nil
	}
	return c.finish(ctx)
}

func (c *capture) passes(ctx context.Context) error {
	freezes := c.Still != nil && !c.Ahead
	first := pass{capture: c, program: absent}
	if freezes || c.Ahead {
		first.program = running
	}
	if freezes {
		first.mayPostpone = postponeBytes
	}
	before := c.entries
	if err := first.run(ctx); err != nil {
		return err
	}
	if first.sawChange || len(before) != len(c.entries) {
		if again := (pass{capture: c, program: first.program, repack: wasteful(c.entries)}); len(again.repack) > 0 {
			if err := again.run(ctx); err != nil {
				return err
			}
		}
	}
	if !freezes {
		return nil
	}
	c.out.holding = true
	result := errors.New("the program was not held still")
	err := c.Still(ctx, func(ctx context.Context) error {
		result = (&pass{capture: c, program: frozen}).run(ctx)
		return result
	})
	return cmp.Or(err, result)
}

func (c *capture) finish(ctx context.Context) (*Picture, error) {
	if err := c.out.finish(ctx); err != nil {
		return nil, err
	}
	manifest, err := encode(c.entries)
	if err != nil {
		return nil, err
	}
	for _, m := range manifest {
		if c.out.has(m.id) {
			continue
		}
		if _, err := c.out.send(ctx, m.text); err != nil {
			return nil, err
		}
	}
	p := newPicture(c.entries, manifest)
	p.key = c.key
	return p, nil
}
