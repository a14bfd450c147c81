package agent

import (
	"context"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/proc"
)

// Still is the released form of [Agent.WhileAtRest].
//
// Deprecated: use WhileAtRest.
func (a *Agent) Still(ctx context.Context, ref api.Ref, f func() error) error {
	return a.WhileAtRest(ctx, ref, f)
}

// BootID names this boot of the machine; empty where the kernel has no such name.
func BootID() string { return proc.BootID() }
