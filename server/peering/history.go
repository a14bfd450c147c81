package peering

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus"
	"github.com/tenement-fleet/tenement/server/debug"
	"github.com/tenement-fleet/tenement/server/history"
)

// History is what this node remembers, and what it says about itself.
type History interface {
	Entries(ctx context.Context, q api.RecordQuery) ([]history.Entry, error)
	// DebugFiles returns files that hold no secrets.
	DebugFiles(ctx context.Context) []debug.File
}

// What happened.
var (
	QueryHistory = atNode("POST /history", nodes, func(ctx context.Context, r request, q api.RecordQuery) ([]history.Entry, error) {
		return r.History.Entries(ctx, q)
	})
	DebugFiles = atNode("GET /debug", nodes, func(ctx context.Context, r request, _ Empty) ([]debug.File, error) {
		return r.History.DebugFiles(ctx), nil
	})
)

// TooOld reports whether an error is the answer of a node whose version lacks the call.
func TooOld(err error) bool { return errors.Is(err, errNoSuchCall) }

// withActorName passes on the name of a request's actor, for the history, and none of its rights.
func withActorName(r *http.Request) *http.Request {
	var actor consensus.Actor
	if text := r.Header.Get(headerActor); text == "" || json.Unmarshal([]byte(text), &actor) != nil || actor.Name == "" {
		return r
	}
	return r.WithContext(consensus.WithActor(r.Context(), consensus.Actor{Name: actor.Name}))
}
