package bundle

import (
	"context"
	"crypto/sha256"
	"io"
	"slices"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/chunks"
)

// Stored is a bundle whose chunks are in a store.
type Stored struct {
	// Chunks lists every chunk of the bundle once.
	Chunks []chunks.ID

	store             *chunks.Store
	record            *api.Bundle
	listing, contents []piece
}

// Load follows a bundle's manifest to all its chunks. It calls fetch for the chunks that the store
// lacks.
func Load(store *chunks.Store, record *api.Bundle, fetch func([]chunks.ID) error) (*Stored, error) {
	s := &Stored{store: store, record: record}
	seen := map[chunks.ID]bool{}
	need := func(pieces ...piece) error {
		known := len(s.Chunks)
		for _, p := range pieces {
			if !seen[p.id] {
				seen[p.id], s.Chunks = true, append(s.Chunks, p.id)
			}
		}
		if missing := store.Missing(s.Chunks[known:]); len(missing) > 0 {
			return fetch(missing)
		}
		return nil
	}
	root, err := chunks.ParseID(record.Manifest)
	if err != nil {
		return nil, err
	}
	if err := need(piece{id: root}); err != nil {
		return nil, err
	}
	manifest, err := store.Get(root)
	if err != nil {
		return nil, err
	}
	var tablePieces []piece
	if s.listing, tablePieces, err = parseManifest(manifest); err != nil {
		return nil, err
	}
	if err := need(slices.Concat(s.listing, tablePieces)...); err != nil {
		return nil, err
	}
	table, err := readAll(store, tablePieces)
	if err != nil {
		return nil, err
	}
	if s.contents, err = parsePieces(table, int64(MaxSize)); err != nil {
		return nil, err
	}
	return s, need(s.contents...)
}

// entries returns the listing, checked against the record.
func (s *Stored) entries() ([]entry, error) {
	listing, err := readAll(s.store, s.listing)
	if err != nil {
		return nil, err
	}
	if got := chunks.Sum(listing).String(); got != s.record.Digest {
		return nil, malformed("the manifest belongs to bundle %s, not to %s", got, s.record.Digest)
	}
	entries, sum, err := parseListing(listing)
	if err == nil && (sum.size != s.record.Size || sum.files != s.record.Files || sum.size != sizeOf(s.contents)) {
		err = malformed("it lists %d files with %d bytes, its record says %d with %d, and its chunks hold %d",
			sum.files, sum.size, s.record.Files, s.record.Size, sizeOf(s.contents))
	}
	return entries, err
}

// CheckFiles checks the listing, and every file against it.
func (s *Stored) CheckFiles(ctx context.Context) error {
	entries, err := s.entries()
	contents := &stream{store: s.store, pieces: s.contents}
	for i := 0; i < len(entries) && err == nil; i++ {
		if entries[i].isFile() {
			err = contents.copyFile(ctx, io.Discard, &entries[i])
		}
	}
	return err
}

func (p piece) read(store *chunks.Store) ([]byte, error) {
	content, err := store.Get(p.id)
	if err == nil && int64(len(content)) != p.size {
		return nil, malformed("chunk %s has %d bytes, not %d", p.id, len(content), p.size)
	}
	return content, err
}

func readAll(store *chunks.Store, pieces []piece) ([]byte, error) {
	all := make([]byte, 0, sizeOf(pieces))
	for _, p := range pieces {
		content, err := p.read(store)
		if err != nil {
			return nil, err
		}
		all = append(all, content...)
	}
	return all, nil
}

// stream reads the files' contents in the order of the listing. Stored.entries has checked that the
// pieces are long enough.
type stream struct {
	store  *chunks.Store
	pieces []piece
	offset int64  // in the first piece
	loaded []byte // the first piece, once it was needed
}

// skip advances the stream without reading a chunk.
func (s *stream) skip(n int64) {
	s.offset += n
	for len(s.pieces) > 0 && s.offset >= s.pieces[0].size {
		s.offset -= s.pieces[0].size
		s.pieces, s.loaded = s.pieces[1:], nil
	}
}

// copyFile writes the next file's content and checks it against its entry.
func (s *stream) copyFile(ctx context.Context, w io.Writer, e *entry) (err error) {
	sum := sha256.New()
	for left := e.size; left > 0; {
		if err := ctx.Err(); err != nil {
			return err
		}
		if s.loaded == nil {
			if s.loaded, err = s.pieces[0].read(s.store); err != nil {
				return err
			}
		}
		part := s.loaded[s.offset:min(s.offset+left, s.pieces[0].size)]
		if _, err := w.Write(part); err != nil {
			return err
		}
		sum.Write(part)
		left -= int64(len(part))
		s.skip(int64(len(part)))
	}
	if chunks.ID(sum.Sum(nil)) != e.sum {
		return malformed("the content of %q does not match the listing", e.path)
	}
	return nil
}
