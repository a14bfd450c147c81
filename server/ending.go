package server

import (
	"bytes"
	"context"
	"errors"
	"os/exec"
	"time"
)

// endReason says why a server ends, which decides what happens to its programs.
type endReason uint8

const (
	// The programs run on, and the next server finds them.
	endRestart endReason = iota
	// A person at a terminal wants nothing left behind.
	endInterrupted
	// The programs can't outlive this process: it is its container's first, or the machine shuts down.
	endShutdown
)

// endOf finds out why the server is told to end.
func (o *Options) endOf(ctx context.Context) endReason {
	switch {
	case errors.Is(context.Cause(ctx), ErrInterrupted):
		return endInterrupted
	case o.contained || systemStops(ctx):
		return endShutdown
	default:
		return endRestart
	}
}

// systemStops reports whether systemd is shutting down or rebooting the machine. Any user may ask.
func systemStops(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), managerWait)
	defer cancel()
	out, _ := exec.CommandContext(ctx, "systemctl", "is-system-running").Output() // it fails for all but "running"
	return string(bytes.TrimSpace(out)) == "stopping"
}

const (
	// moveAwayLimit is how long a machine's shutdown waits for instances to move.
	moveAwayLimit = time.Minute
	// endLimit is how long an end can take with all its steps.
	endLimit = moveAwayLimit + drainEnd + 90*time.Second
)
