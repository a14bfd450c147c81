package consensus

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/tenement-fleet/tenement/api"
)

// Unavailable is for what can be repeated without a thought, at the leader as through others.
func TestWhatMayHaveHappened(t *testing.T) {
	for err, want := range map[error]api.Code{
		raft.ErrNotLeader: api.CodeUnavailable, raft.ErrEnqueueTimeout: api.CodeUnavailable,
		raft.ErrLeadershipTransferInProgress: api.CodeUnavailable,
		raft.ErrLeadershipLost:               api.CodeTimeout, raft.ErrRaftShutdown: api.CodeTimeout, raft.ErrAbortedByRestore: api.CodeTimeout,
		errors.New("other"): api.CodeInternal,
	} {
		got := raftError(err)
		if api.CodeOf(got) != want || !errors.Is(got, err) {
			t.Errorf("%v became %v (%s), want %s", err, got, api.CodeOf(got), want)
		}
	}
}
