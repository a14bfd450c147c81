package server

import (
	"context"
	"log/slog"
	"os"

	"github.com/tenement-fleet/tenement/internal/proc"
	"github.com/tenement-fleet/tenement/runtime/agent"
	"github.com/tenement-fleet/tenement/runtime/fence"
	"github.com/tenement-fleet/tenement/server/machine"
)

// Guard runs this process as a guard if args ask for one, and reports in is whether they do. A guard
// kills the programs that outlive their node's lease.
func Guard(args []string) (code int, is bool) {
	if !fence.IsGuard(args) {
		return 0, false
	}
	return fence.Guard(args, newKiller), true
}

// newKiller returns a guard's kill function. The argument names the directory of the run records.
func newKiller(args []string) (fence.Killer, error) {
	drivers, err := machine.NewDrivers()
	if err != nil {
		return nil, err
	}
	log := slog.New(slog.NewJSONHandler(os.Stderr, nil))
	return func(ctx context.Context, expired func() bool) (int, error) {
		return agent.KillFenced(ctx, args[0], proc.BootID(), drivers, expired, log)
	}, nil
}
