package replica

import (
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"strconv"

	"github.com/tenement-fleet/tenement/runtime/chunks"
)

const (
	header = "tenement picture 1\n"

	// These bound the memory that a tenant's tree or a peer's manifest takes.
	maxEntries  = 1_000_000
	maxManifest = 256 << 20

	// A part ends at a place that depends on the tree alone, so most parts outlive a change.
	minPart    = 20 << 10 // the names of maxManifest/minPart parts fit into a chunk
	maxPart    = 512 << 10
	cutEntries = 128      // one path in so many is such a place
	cutBytes   = 64 << 20 // every multiple of this in a file is one

	extentText = 32 // bytes for an extent and its share of the chunks' names, roughly
)

var errTooMany = errors.New("a picture holds at most 1,000,000 names and a manifest of 256 MiB: remove some files")

// encoder writes a manifest.
type encoder struct {
	parts   []part
	size    int // of the parts
	text    []byte
	numbers map[chunks.ID]int64 // of the chunks that text has declared
}

// encode returns the manifest of entries whose packs have all been sent.
func encode(entries []entry) ([]part, error) {
	w := encoder{numbers: map[chunks.ID]int64{}}
	for _, e := range entries {
		if w.entry(e); w.size+len(w.text) > maxManifest {
			return nil, errTooMany
		}
	}
	if len(w.parts) > 0 {
		w.cut()
		for _, p := range w.parts {
			w.text = fmt.Appendf(w.text, "p %s\n", p.id.Hex())
		}
	}
	w.text = append([]byte(header), w.text...)
	w.cut()
	return w.parts, nil
}

func (w *encoder) cut() {
	w.parts = append(w.parts, part{chunks.Sum(w.text), w.text})
	w.size += len(w.text)
	w.text = nil
	clear(w.numbers)
}

func (w *encoder) mayCut(goodPlace bool) {
	if len(w.text) >= maxPart || goodPlace && len(w.text) >= minPart {
		w.cut()
	}
}

func (w *encoder) entry(e entry) {
	w.mayCut(crc32.ChecksumIEEE([]byte(e.path))%cutEntries == 0)
	w.text = append(w.text, e.kind)
	w.name(e.path)
	if a := e.attrs; e.kind != kindHardLink {
		w.text = fmt.Appendf(w.text, " %o %d %d %d %d", a.mode, a.uid, a.gid, a.sec, a.nsec)
	}
	if e.target != "" {
		w.name(e.target)
	}
	w.text = append(w.text, '\n')
	if e.kind == kindFile {
		w.content(e.content)
	}
}

func (w *encoder) content(c *content) {
	w.text = slices.Grow(w.text, min(maxPart, len(c.extents)*extentText))
	var last extent
	for _, x := range c.extents {
		w.mayCut(x.at/cutBytes != last.at/cutBytes)
		if x.at > last.end() {
			w.record('z', x.at-last.end())
		}
		n, ok := w.numbers[x.in.id]
		if !ok {
			n = int64(len(w.numbers))
			w.numbers[x.in.id] = n
			w.text = fmt.Appendf(w.text, "c %d %s %d\n", n, x.in.id.Hex(), x.in.size)
		}
		w.record('x', n, x.offset, x.size)
		last = x
	}
	if c.size > last.end() {
		w.record('z', c.size-last.end())
	}
}

func (w *encoder) record(kind byte, numbers ...int64) {
	w.text = append(w.text, kind)
	for _, n := range numbers {
		w.text = strconv.AppendInt(append(w.text, ' '), n, 10)
	}
	w.text = append(w.text, '\n')
}

func (w *encoder) name(name string) {
	w.text = append(w.text, ' ')
	for _, b := range []byte(name) {
		if b <= ' ' || b > '~' || b == '%' {
			w.text = fmt.Appendf(w.text, "%%%02X", b)
		} else {
			w.text = append(w.text, b)
		}
	}
}
