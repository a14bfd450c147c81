package peering

import (
	"context"
	"io"
	"net/http"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/chunks"
)

// Moves is this node's part in moving instances.
type Moves interface {
	// Place puts an instance on another node, and returns its new generation. It runs on the leader.
	Place(ctx context.Context, ref api.Ref, to string) (uint64, error)
	// FetchAhead copies the data of an instance that is about to come here. It reports false for
	// data that are too small for that.
	FetchAhead(ctx context.Context, ref api.Ref) (bool, error)
	// SendChanges writes a stream of chunks for the node to.
	SendChanges(ctx context.Context, q ChangesQuery, to string, w io.Writer) error
}

// ChangesQuery asks for what has changed in an instance's data.
type ChangesQuery struct {
	Ref api.Ref `json:"ref"`
	// Since is the picture that the caller got last; zero asks for everything.
	Since chunks.ID `json:"since,omitzero"`
	// Final waits until the instance has moved to the caller and has ended.
	Final bool `json:"final,omitempty"`
}

// Moving an instance.
var (
	PlaceInstance = atLeader("POST /instances/{ref}/place", admins, func(ctx context.Context, r request, in Named) (uint64, error) {
		return r.Moves.Place(ctx, in.Ref, in.Name)
	})
	FetchAhead = atNode("POST /instances/{ref}/data/ahead", nodes, func(ctx context.Context, r request, ref api.Ref) (bool, error) {
		return r.Moves.FetchAhead(ctx, ref)
	})
	fetchChanges = stream("POST /data/changes", nodes, func(ctx context.Context, r request, q ChangesQuery, w http.ResponseWriter) error {
		out := &countingWriter{w: w}
		err := r.Moves.SendChanges(ctx, q, r.from, out)
		if err != nil && out.n > 0 {
			r.Logger.Warn("an instance's changes could not be sent", "instance", q.Ref, "to", r.from, "error", err)
			panic(http.ErrAbortHandler) // the peer must not take a part for the whole
		}
		return err
	})
)

// FetchChanges opens the stream of [Moves.SendChanges].
func (c *Client) FetchChanges(ctx context.Context, node string, q ChangesQuery) (io.ReadCloser, error) {
	res, err := fetchChanges.open(ctx, c.To(node), q)
	if err != nil {
		return nil, err
	}
	return res.Body, nil
}
