package consensus

import (
	"context"
	"errors"
	"slices"

	"github.com/hashicorp/raft"
	"github.com/tenement-fleet/tenement/api"
)

// ErrNotLeader is wrapped by the error of what only the leader can do when it was asked
// of another node. It had no effect.
var ErrNotLeader = errors.New("this node is not the leader")

// ErrNotSent is to be wrapped by the errors of [Config.Forward] and [Config.ReadIndex]
// when nothing can have reached the leader: a refused connection, say. Then they are
// tried again. After any other error a write may have happened.
var ErrNotSent = errors.New("nothing was sent")

var (
	errClosing   = unavailable("commit write: this node is shutting down")
	errNotLeader = unavailable("ask the leader: %w", ErrNotLeader)
	errNoLeader  = unavailable("find leader: there is no leader: most of the voting servers can't be reached, or are electing one")
	errNoQuorum  = unavailable("ask the other servers who leads: most of the voting servers did not answer: there is no quorum")
)

// unavailable returns an error that asks for another try a moment later.
func unavailable(format string, args ...any) *api.Error {
	err := api.Errorf(api.CodeUnavailable, format, args...)
	err.RetryAfter = api.Seconds(1)
	return err
}

// neverHappened reports whether err says for certain that a command had no effect and
// that it is worth trying again at the next leader.
func neverHappened(err error) bool {
	return isAny(err, ErrNotLeader, ErrNotSent, errNoLeader, raft.ErrNotLeader, raft.ErrLeadershipTransferInProgress, raft.ErrEnqueueTimeout)
}

// mayHaveHappened reports whether err leaves open what became of a command.
func mayHaveHappened(err error) bool {
	return isAny(err, raft.ErrLeadershipLost, raft.ErrRaftShutdown, raft.ErrAbortedByRestore)
}

func isAny(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}

// Unavailable gives an error that says that nothing has reached the leader the code for it: a moment
// later it may. Others stay what they are.
func Unavailable(err error) error {
	if !neverHappened(err) || api.CodeOf(err) == api.CodeUnavailable {
		return err
	}
	return unavailable("ask the leader: %w", err)
}

// raftError gives what Raft says a code of ours. Unavailable says that nothing has happened.
func raftError(err error) error {
	switch {
	case mayHaveHappened(err):
		return api.Errorf(api.CodeTimeout, "commit write, which may have happened: %w", err)
	case neverHappened(err):
		return unavailable("commit write: %w", err)
	default:
		return api.Errorf(api.CodeInternal, "commit write: %w", err)
	}
}

// stopped is the answer to everything after the latch has tripped.
func stopped(err error) error {
	return api.Errorf(api.CodeInternal, "commit write: this node has stopped: %w", err)
}

// waited says that ctx ended a wait.
func waited(ctx context.Context, what string) error {
	code := api.CodeUnavailable
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		code = api.CodeTimeout
	}
	return api.Errorf(code, "%s: %w", what, context.Cause(ctx))
}
