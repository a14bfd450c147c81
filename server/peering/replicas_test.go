package peering

import (
	"context"
	"io"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/chunks"
)

type noReplicas struct{}

func (noReplicas) Receive(context.Context, io.Reader) error       { return nil }
func (noReplicas) Hold(context.Context, api.Ref, chunks.ID) error { return nil }
func (noReplicas) Chunk(chunks.ID) ([]byte, error)                { return nil, nil }
func (noReplicas) Problems() []api.Health                         { return nil }
