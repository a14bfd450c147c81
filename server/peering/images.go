package peering

import (
	"context"
	"runtime"
)

// Architecture asks for the architecture of each node, in Go's word for it.
var Architecture = everywhere("POST /architecture", nodes, func(context.Context, request, Empty) ([]string, error) {
	return []string{runtime.GOARCH}, nil
})
