package replica

import (
	"iter"

	"github.com/tenement-fleet/tenement/runtime/chunks"
)

// plan is the way from the tree of one picture to that of another.
type plan struct {
	remove []entry
	steps  []step
	packs  []*pack // in the order of their first use
	writes map[chunks.ID][]write
}

// step is an entry to create or to change.
type step struct {
	entry
	exists bool
	holes  []extent
}

type write struct {
	path string
	extent
}

// stays reports whether an entry can become another in place. A hard link stays with its target,
// which is a file in both pictures.
func stays(old, e entry) bool { return old.kind == e.kind && old.target == e.target }

func newPlan(p, earlier *Picture) *plan {
	if earlier == nil {
		earlier = &Picture{entries: p.entries[:1]}
	}
	pl := &plan{writes: map[chunks.ID][]write{}}
	for _, old := range earlier.entries {
		if !stays(old, find(p.entries, old.path)) {
			pl.remove = append(pl.remove, old)
		}
	}
	for _, e := range p.entries {
		old := find(earlier.entries, e.path)
		s := step{entry: e, exists: stays(old, e)}
		changed := e.kind == kindFile && pl.file(&s, old.content)
		if changed || !s.exists || e.attrs != old.attrs || e.kind == kindDir {
			pl.steps = append(pl.steps, s)
		}
	}
	return pl
}

// file plans a file's writes and holes, and reports whether its content changes.
func (pl *plan) file(s *step, old *content) bool {
	if old == nil {
		old = &content{}
	}
	changed := old.size != s.content.size
	for x := range changes(old, s.content) {
		changed = true
		if x.in == nil {
			s.holes = append(s.holes, x)
			continue
		}
		if pl.writes[x.in.id] == nil {
			pl.packs = append(pl.packs, x.in)
		}
		pl.writes[x.in.id] = append(pl.writes[x.in.id], write{s.path, x})
	}
	return changed
}

// changes yields the stretches of c that old takes from elsewhere. One without a pack is a hole.
func changes(old, c *content) iter.Seq[extent] {
	return func(yield func(extent) bool) {
		before, after := old.extents, c.extents
		for at := int64(0); at < c.size; {
			was, is := stretch(&before, at, c.size), stretch(&after, at, c.size)
			is.size = min(is.size, was.size)
			same := was.offset == is.offset && (was.in == is.in || was.in != nil && is.in != nil && was.in.id == is.in.id)
			if !same && !yield(is) {
				return
			}
			at = is.end()
		}
	}
}

// stretch drops the extents before a position, and returns the rest of the extent or hole there.
func stretch(extents *[]extent, at, end int64) extent {
	for ; len(*extents) > 0; *extents = (*extents)[1:] {
		switch x := (*extents)[0]; {
		case at < x.at:
			return extent{at: at, size: x.at - at}
		case at < x.end():
			return extent{at, x.end() - at, x.in, x.offset + at - x.at}
		}
	}
	return extent{at: at, size: end - at}
}

// Needs returns the chunks that [Restore] will ask for, in that order. earlier may be nil.
func (p *Picture) Needs(earlier *Picture) []chunks.ID {
	var ids []chunks.ID
	for _, in := range newPlan(p, earlier).packs {
		ids = append(ids, in.id)
	}
	return ids
}
