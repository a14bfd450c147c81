package replica

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"slices"

	"github.com/minio/highwayhash"
	"golang.org/x/sys/unix"
)

const (
	pageSize = 4 << 10
	sumSize  = highwayhash.Size128
)

var zeros [pageSize]byte

// sumBytes returns the size of the sums of an extent's pages.
func (x extent) sumBytes() int64 { return (x.size + pageSize - 1) / pageSize * sumSize }

// nextData returns the first page at or after a position that is no hole, or else end.
func nextData(f *os.File, at, end int64) int64 {
	data, err := f.Seek(at, unix.SEEK_DATA)
	switch {
	case errors.Is(err, unix.ENXIO):
		return end
	case err != nil:
		return at
	default:
		return max(at, data-data%pageSize)
	}
}

// read fills c with the pages of a file, and packs those that differ from the old ones.
func (p *pass) read(ctx context.Context, f *os.File, c, old *content) error {
	limit := p.Limit
	if p.program == frozen {
		limit = nil
	}
	known := cursor{old.extents, old.sums}
	c.sums, c.extents = make([]byte, 0, len(old.sums)), make([]extent, 0, len(old.extents)*17/16) // changes split some
	end, err := eachPage(ctx, f, c.size, p.buffers.read[:], limit, func(at int64, page []byte) error {
		return p.page(ctx, c, &known, at, page)
	})
	if end < c.size {
		c.size, c.settled = end, false
	}
	return err
}

// eachPage visits the pages of a file that are not all zeros. It ends before size if the file has shrunk.
func eachPage(ctx context.Context, f *os.File, size int64, buf []byte, limit *Limit, visit func(int64, []byte) error) (at int64, _ error) {
	// The first seek also waits for a write that began before the stamp: both lock the inode.
	for at = nextData(f, 0, size); at < size; {
		buf := buf[:min(int64(len(buf)), size-at)]
		if err := limit.wait(ctx, len(buf)/compareDiscount); err != nil {
			return at, err
		}
		if _, err := f.ReadAt(buf, at); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return at, err
		}
		var hole bool
		for page := range slices.Chunk(buf, pageSize) {
			if hole = bytes.Equal(page, zeros[:len(page)]); !hole {
				if err := visit(at, page); err != nil {
					return at, err
				}
			}
			at += int64(len(page))
		}
		if hole {
			at = nextData(f, at, size)
		}
	}
	return at, nil
}

// page appends a page to a file's content.
func (p *pass) page(ctx context.Context, c *content, known *cursor, at int64, page []byte) (err error) {
	sum := highwayhash.Sum128(page, p.key[:])
	c.sums = append(c.sums, sum[:]...)
	x := extent{at: at, size: int64(len(page))}
	if x.in, x.offset = known.find(at, sum[:]); x.in == nil || p.repack[x.in] {
		if x.in, x.offset, err = p.out.add(ctx, page); err != nil {
			return err
		}
	}
	if n := len(c.extents); n > 0 {
		if last := &c.extents[n-1]; last.in == x.in && last.end() == at && last.offset+last.size == x.offset {
			last.size += x.size
			return nil
		}
	}
	c.extents = append(c.extents, x)
	return nil
}

// cursor goes through the pages of a base's file in ascending order.
type cursor struct {
	extents []extent
	sums    []byte
}

// find returns where the page at a position is kept, if it has that sum.
func (c *cursor) find(at int64, sum []byte) (in *pack, offset int64) {
	for len(c.extents) > 0 && c.extents[0].end() <= at {
		c.extents, c.sums = c.extents[1:], c.sums[c.extents[0].sumBytes():]
	}
	if len(c.extents) == 0 {
		return nil, 0
	}
	x := c.extents[0]
	if at < x.at || !bytes.HasPrefix(c.sums[(at-x.at)/pageSize*sumSize:], sum) {
		return nil, 0
	}
	return x.in, x.offset + at - x.at
}
