package peering

import (
	"context"
	"io"
	"net/http"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/chunks"
)

// Store is this node's chunks and bundles.
type Store interface {
	// Stock says which chunks this node lacks, and how much room it has.
	Stock(q StockQuery) Stock
	// SendChunks writes a stream of those chunks that this node has.
	SendChunks(w io.Writer, ids []chunks.ID) error
	// Hold returns once the whole bundle is on this node's disk. It asks the node from first.
	Hold(ctx context.Context, b *api.Bundle, from string) error
	// Held returns those manifests whose bundles are whole on this node.
	Held(manifests []string) []string
	// Problems returns what this node knows to be wrong with the store.
	Problems() []api.Health
	// Sweep removes what nothing has needed for an hour, and mends the rest.
	Sweep(ctx context.Context) (api.StoreUsage, error)
}

// StockQuery asks a node about chunks, and for Size bytes of room.
type StockQuery struct {
	Chunks []chunks.ID `json:"chunks"`
	Size   int64       `json:"size,omitempty"`
}

// Stock answers a [StockQuery].
type Stock struct {
	Missing []chunks.ID `json:"missing"`
	Room    int64       `json:"room"`
	// Refusal says why the node has no room for the query's size.
	Refusal *api.Error `json:"refusal,omitempty"`
}

// Chunks and bundles.
var (
	ChunkStock = everywhere("POST /chunks/missing", nodes, func(_ context.Context, r request, q StockQuery) ([]Stock, error) {
		return []Stock{r.Store.Stock(q)}, nil
	})
	fetchChunks = stream("POST /chunks/fetch", nodes, func(_ context.Context, r request, ids []chunks.ID, w http.ResponseWriter) error {
		w.Header().Set("Content-Type", "application/octet-stream")
		if err := r.Store.SendChunks(w, ids); err != nil {
			r.Logger.Warn("chunks could not be sent", "to", r.from, "error", err)
			panic(http.ErrAbortHandler) // the peer must not take the rest for missing
		}
		return nil
	})
	HoldBundle = atNode("POST /bundles/hold", nodes, func(ctx context.Context, r request, b api.Bundle) (Empty, error) {
		return Empty{}, r.Store.Hold(ctx, &b, r.from)
	})
	HeldBundles = everywhere("POST /bundles/held", nodes, func(_ context.Context, r request, manifests []string) ([]string, error) {
		return r.Store.Held(manifests), nil
	})
	StoreProblems = everywhere("POST /bundles/problems", nodes, func(_ context.Context, r request, _ Empty) ([]api.Health, error) {
		return r.Store.Problems(), nil
	})
	SweepStore = everywhere("POST /bundles/sweep", nodes, func(ctx context.Context, r request, _ Empty) ([]api.StoreUsage, error) {
		usage, err := r.Store.Sweep(ctx)
		return []api.StoreUsage{usage}, err
	})
)

// FetchChunks opens a stream of those chunks that a node has. The caller checks them.
func (c *Client) FetchChunks(ctx context.Context, node string, ids []chunks.ID) (io.ReadCloser, error) {
	res, err := fetchChunks.open(ctx, c.To(node), ids)
	if err != nil {
		return nil, err
	}
	return res.Body, nil
}
