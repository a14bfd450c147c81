//go:build !linux

package main

import (
	"context"
	"runtime"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/server/config"
)

// examineMachine reports that the server needs Linux.
func (a *app) examineMachine(context.Context, int, *config.Config) []api.Capability {
	return []api.Capability{needed(lacking("Linux", "run 'ten serve' on Linux; the other commands reach it from here with --server", "this is %s", runtime.GOOS))}
}
