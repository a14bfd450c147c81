package peering

import (
	"context"
	"io"

	"github.com/tenement-fleet/tenement/api"
)

type noMoves struct{}

func (noMoves) Place(context.Context, api.Ref, string) (uint64, error)             { return 1, nil }
func (noMoves) FetchAhead(context.Context, api.Ref) (bool, error)                  { return false, nil }
func (noMoves) SendChanges(context.Context, ChangesQuery, string, io.Writer) error { return nil }
