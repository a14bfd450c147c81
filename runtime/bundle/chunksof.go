package bundle

import (
	"context"
	"slices"

	"github.com/tenement-fleet/tenement/runtime/chunks"
)

// Source returns the checked content of a chunk.
type Source func(context.Context, chunks.ID) ([]byte, error)

// ChunksOf lists the chunks of a bundle that is in no store. A chunk may be listed twice.
func ChunksOf(ctx context.Context, manifest chunks.ID, get Source) ([]chunks.ID, error) {
	content, err := get(ctx, manifest)
	if err != nil {
		return nil, err
	}
	listing, tablePieces, err := parseManifest(content)
	if err != nil {
		return nil, err
	}
	var table []byte
	for _, p := range tablePieces {
		if content, err = get(ctx, p.id); err != nil {
			return nil, err
		}
		table = append(table, content...)
	}
	contents, err := parsePieces(table, int64(MaxSize))
	ids := []chunks.ID{manifest}
	for _, p := range slices.Concat(listing, tablePieces, contents) {
		ids = append(ids, p.id)
	}
	return ids, err
}
