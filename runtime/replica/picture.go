// Package replica turns an instance's data directory into chunks, and chunks into a directory. It knows
// neither the network nor the state. DESIGN.md describes the format.
package replica

import (
	"bytes"
	"context"
	"slices"

	"github.com/tenement-fleet/tenement/runtime/chunks"
)

// Sink takes the chunks of a capture, one call at a time. It may keep them.
type Sink interface {
	Put(ctx context.Context, c chunks.Chunk) error
}

// Source returns the content of chunks, checked against their IDs. It gets several calls at once.
type Source interface {
	Get(ctx context.Context, id chunks.ID) ([]byte, error)
}

// SinkFunc is a function that is a [Sink].
type SinkFunc func(context.Context, chunks.Chunk) error

// Put calls the function.
func (f SinkFunc) Put(ctx context.Context, c chunks.Chunk) error { return f(ctx, c) }

// SourceFunc is a function that is a [Source].
type SourceFunc func(context.Context, chunks.ID) ([]byte, error)

// Get calls the function.
func (f SourceFunc) Get(ctx context.Context, id chunks.ID) ([]byte, error) { return f(ctx, id) }

// Picture is the content of a directory at one moment. It never changes.
type Picture struct {
	ID    chunks.ID // the chunk that leads to all others
	Size  int64     // bytes in all files, without holes
	Files int       // files and links

	entries  []entry // in the order of comparePaths
	manifest []part  // the last part has the picture's ID
	key      *key    // of the page sums; nil unless the picture can be a base
}

// part is a chunk of a manifest.
type part struct {
	id   chunks.ID
	text []byte
}

// The kinds of entries, as a manifest writes them.
const (
	kindDir      = 'd'
	kindFile     = 'f'
	kindSymlink  = 'l'
	kindHardLink = 'h'
)

// entry is a name in the tree.
type entry struct {
	kind    byte
	path    string
	target  string   // of a link
	attrs   attrs    // zero for a hard link
	content *content // nil for all but a file
}

type attrs struct{ mode, uid, gid, sec, nsec int64 }

// content is what a file holds. What no extent covers is a hole.
type content struct {
	size    int64
	extents []extent

	// Only a base has the rest.
	sums  []byte // sumSize bytes for each page of each extent
	stamp stamp  // of the file before it was read
	// settled says that every change after the reading changes the stamp.
	settled bool
}

// extent says that size bytes at a position of a file are at an offset of a chunk.
type extent struct {
	at, size int64
	in       *pack
	offset   int64
}

func (x extent) end() int64 { return x.at + x.size }

// pack is a chunk of pages. Its id is zero until it is sent.
type pack struct {
	id   chunks.ID
	size int64
}

func newPicture(entries []entry, manifest []part) *Picture {
	p := &Picture{ID: manifest[len(manifest)-1].id, entries: entries, manifest: manifest}
	for _, e := range entries {
		if e.kind != kindDir {
			p.Files++
		}
	}
	for _, size := range used(entries) {
		p.Size += size
	}
	return p
}

// used returns how many bytes the entries take from each pack.
func used(entries []entry) map[*pack]int64 {
	sizes := map[*pack]int64{}
	for _, e := range entries {
		if e.kind == kindFile {
			for _, x := range e.content.extents {
				sizes[x.in] += x.size
			}
		}
	}
	return sizes
}

// Chunks returns all chunks of the picture, sorted. Those of the manifest are among them.
func (p *Picture) Chunks() []chunks.ID {
	var ids []chunks.ID
	for _, m := range p.manifest {
		ids = append(ids, m.id)
	}
	for in := range used(p.entries) {
		ids = append(ids, in.id)
	}
	slices.SortFunc(ids, compareIDs)
	return slices.Compact(ids)
}

func compareIDs(a, b chunks.ID) int { return bytes.Compare(a[:], b[:]) }

// comparePaths puts the root first, and every directory before what it holds.
func comparePaths(a, b string) int {
	switch {
	case a == b:
		return 0
	case a == ".", b != "." && a < b:
		return -1
	default:
		return 1
	}
}

// find returns the entry of a path, or the zero entry.
func find(entries []entry, path string) entry {
	i, ok := slices.BinarySearchFunc(entries, path, func(e entry, path string) int { return comparePaths(e.path, path) })
	if !ok {
		return entry{}
	}
	return entries[i]
}
