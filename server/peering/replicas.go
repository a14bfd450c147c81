package peering

import (
	"context"
	"io"
	"net/http"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/chunks"
)

// Replicas is the replicas that this node keeps for others, and what it knows about its own.
type Replicas interface {
	// Receive stores a stream of chunks.
	Receive(ctx context.Context, stream io.Reader) error
	// Hold keeps a picture, safe from a power cut. The error has api.CodeNotFound if a chunk is missing.
	Hold(ctx context.Context, ref api.Ref, picture chunks.ID) error
	// Chunk returns the content of a chunk.
	Chunk(id chunks.ID) ([]byte, error)
	// Problems names the services whose instances on this node lack replicas.
	Problems() []api.Health
}

// Picture names a picture of an instance's data.
type Picture struct {
	Ref api.Ref   `json:"ref"`
	ID  chunks.ID `json:"id"`
}

// Replicas of instances' data.
var (
	SendReplica = atNode("POST /replicas/chunks", nodes, func(ctx context.Context, r request, in Upload) (Empty, error) {
		return Empty{}, r.Replicas.Receive(ctx, in.Body)
	})
	HoldReplica = atNode("POST /replicas/hold", nodes, func(ctx context.Context, r request, in Picture) (Empty, error) {
		return Empty{}, r.Replicas.Hold(ctx, in.Ref, in.ID)
	})
	ReplicaProblems = everywhere("POST /replicas/problems", nodes, func(_ context.Context, r request, _ Empty) ([]api.Health, error) {
		return r.Replicas.Problems(), nil
	})
	fetchReplica = stream("POST /replicas/fetch", nodes, func(_ context.Context, r request, id chunks.ID, w http.ResponseWriter) error {
		content, err := r.Replicas.Chunk(id)
		if err == nil {
			w.Header().Set("Content-Type", "application/octet-stream")
			_, _ = w.Write(content) // the peer checks the digest
		}
		return err
	})
)

// FetchReplicaChunk returns the checked content of a chunk that a node keeps for a replica.
func (c *Client) FetchReplicaChunk(ctx context.Context, node string, id chunks.ID) ([]byte, error) {
	res, err := fetchReplica.open(ctx, c.To(node), id)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close() //nolint:errcheck // only read
	content, err := io.ReadAll(io.LimitReader(res.Body, chunks.MaxSize+1))
	if err == nil && chunks.Sum(content) != id {
		return nil, chunks.ErrDamaged
	}
	return content, err
}
