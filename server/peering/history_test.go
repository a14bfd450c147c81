package peering

import (
	"context"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/server/debug"
	"github.com/tenement-fleet/tenement/server/history"
)

type noHistory struct{}

func (noHistory) Entries(context.Context, api.RecordQuery) ([]history.Entry, error) { return nil, nil }
func (noHistory) DebugFiles(context.Context) []debug.File                           { return nil }
