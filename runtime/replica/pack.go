package replica

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"os"
	"slices"

	"github.com/tenement-fleet/tenement/runtime/chunks"
)

// packer gathers pages into chunks.
type packer struct {
	to    Sink
	limit *Limit
	there []chunks.ID // what the destination had before, sorted

	open  *pack
	pages []byte // of the open pack

	holding bool // full packs go to the spool
	held    []*pack
	spool   spool
}

// add takes a page and returns where it will be.
func (p *packer) add(ctx context.Context, page []byte) (in *pack, offset int64, err error) {
	if len(p.pages)+len(page) > chunks.MaxSize {
		if err := p.flush(ctx); err != nil {
			return nil, 0, err
		}
	}
	if p.open == nil {
		p.open = &pack{}
	}
	offset = p.open.size
	p.pages = append(p.pages, page...)
	p.open.size = int64(len(p.pages))
	return p.open, offset, nil
}

func (p *packer) flush(ctx context.Context) (err error) {
	switch {
	case p.open == nil:
	case p.holding:
		p.held = append(p.held, p.open)
		err = chunks.WriteError("spool changes", p.spool.write(p.pages))
	default:
		p.open.id, err = p.send(ctx, p.pages)
	}
	p.open, p.pages = nil, p.pages[:0]
	return err
}

// finish sends all packs that have not been sent.
func (p *packer) finish(ctx context.Context) error {
	p.holding = false
	err := p.flush(ctx)
	spooled := p.spool.reader()
	for i := 0; i < len(p.held) && err == nil; i++ {
		pages := p.pages[:p.held[i].size]
		if _, err = io.ReadFull(spooled, pages); err == nil {
			p.held[i].id, err = p.send(ctx, pages)
		}
	}
	return err
}

func (p *packer) has(id chunks.ID) bool {
	_, ok := slices.BinarySearchFunc(p.there, id, compareIDs)
	return ok
}

func (p *packer) send(ctx context.Context, content []byte) (chunks.ID, error) {
	c := chunks.PackQuickly(content)
	if err := p.limit.wait(ctx, len(content)); err != nil || p.has(c.ID) {
		return c.ID, err
	}
	return c.ID, p.to.Put(ctx, c)
}

// spoolMemory is how much of a spool stays in memory.
const spoolMemory = 2 << 20

// spool keeps what changed while the program is frozen.
type spool struct {
	dir  string
	room func() error
	head []byte
	tail *os.File // has no name
	size int64    // of the tail
}

func (s *spool) write(b []byte) error {
	if s.tail == nil && len(s.head)+len(b) <= spoolMemory {
		s.head = append(s.head, b...)
		return nil
	}
	if s.room != nil {
		if err := s.room(); err != nil {
			return err
		}
	}
	if s.tail == nil {
		dir := cmp.Or(s.dir, os.TempDir())
		made := os.MkdirAll(dir, 0o700)
		f, err := os.CreateTemp(dir, "spool-")
		if err != nil {
			return errors.Join(made, err)
		}
		s.tail = f
		if err := os.Remove(f.Name()); err != nil {
			return err
		}
	}
	n, err := s.tail.Write(b)
	s.size += int64(n)
	return err
}

func (s *spool) reader() io.Reader {
	return io.MultiReader(bytes.NewReader(s.head), io.NewSectionReader(s.tail, 0, s.size))
}

func (s *spool) close() {
	if s.tail != nil {
		_ = s.tail.Close() // nobody needs its content
	}
}

// A picture's packs may cost so many times its size, and spareCost more. A repacking goes down to
// repackedCost, so that the next one is some captures away.
const (
	maxCost      = 3.0
	repackedCost = 2.75
	spareCost    = 1 << 20
	packCost     = 16 << 10 // on top of a pack's size; it bounds the number of tiny ones
)

// wasteful returns the packs whose pages should be sent again, so that the destination can drop them.
func wasteful(entries []entry) map[*pack]bool {
	live := used(entries)
	costOf := func(p *pack) float64 { return float64(p.size + packCost) }
	var size, cost float64
	for p, n := range live {
		size, cost = size+float64(n), cost+costOf(p)
	}
	if cost <= maxCost*size+spareCost {
		return nil
	}
	emptiestFirst := slices.SortedFunc(maps.Keys(live), func(a, b *pack) int {
		return cmp.Or(cmp.Compare(float64(live[a])/costOf(a), float64(live[b])/costOf(b)), compareIDs(a.id, b.id))
	})
	chosen := map[*pack]bool{}
	for _, p := range emptiestFirst {
		if cost > repackedCost*size+spareCost/2 && p.id != (chunks.ID{}) {
			chosen[p] = true
			cost -= costOf(p) - float64(live[p])
		}
	}
	return chosen
}
