package node

import (
	"context"

	"github.com/tenement-fleet/tenement/server/httpapi"
)

// DebugFiles implements peering.History.
func (h allHistory) DebugFiles(context.Context) []httpapi.DebugFile { return nil }
