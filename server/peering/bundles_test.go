package peering

import (
	"context"
	"io"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/chunks"
)

type emptyStore struct{}

func (emptyStore) Stock(StockQuery) Stock                          { return Stock{} }
func (emptyStore) SendChunks(io.Writer, []chunks.ID) error         { return nil }
func (emptyStore) Hold(context.Context, *api.Bundle, string) error { return nil }
func (emptyStore) Held([]string) []string                          { return nil }
func (emptyStore) Sweep(context.Context) (api.StoreUsage, error)   { return api.StoreUsage{}, nil }
func (emptyStore) Problems() []api.Health                          { return nil }
