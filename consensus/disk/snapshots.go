package disk

import (
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"
)

// snapshots tells the state machine which entry a snapshot ends with, see [SnapshotEnd]. Raft
// does not, and installs whatever the leader sends. A snapshot that comes late, to a node that was
// stopped for a while, say, can be older than what the node has applied since.
type snapshots struct{ raft.SnapshotStore }

// Create implements raft.SnapshotStore. It refuses a snapshot that is older than the newest: Raft
// would take it for its last one, and look for entries after it that are gone.
func (s snapshots) Create(version raft.SnapshotVersion, index, term uint64, members raft.Configuration, membersIndex uint64, t raft.Transport) (raft.SnapshotSink, error) {
	have, err := s.List()
	if err != nil {
		return nil, fmt.Errorf("list snapshots: %w", err)
	}
	if len(have) > 0 && index < have[0].Index {
		return nil, fmt.Errorf("create snapshot up to entry %d: there is one up to entry %d", index, have[0].Index)
	}
	return s.SnapshotStore.Create(version, index, term, members, membersIndex, t)
}

// Open implements raft.SnapshotStore.
func (s snapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, r, err := s.SnapshotStore.Open(id)
	if err != nil {
		return nil, nil, err
	}
	return meta, OpenSnapshot{r, meta.Index, meta.Term}, nil
}

// OpenSnapshot is a snapshot that is being read.
type OpenSnapshot struct {
	io.ReadCloser
	Index, Term uint64 // of the last entry
}

// SnapshotEnd returns the last entry of a snapshot that is being restored; 0 if that is
// not known.
func SnapshotEnd(r io.ReadCloser) (index, term uint64) {
	for {
		switch s := r.(type) {
		case OpenSnapshot:
			return s.Index, s.Term
		case raft.ReadCloserWrapper:
			r = s.WrappedReadCloser()
		default:
			return 0, 0
		}
	}
}

// removeLeftovers removes unfinished snapshots, and unfinished copies of the log, that a killed
// process has left. The caller holds the log's lock.
func removeLeftovers(dir string) error {
	for _, pattern := range []string{"restore-*", "*" + anewSuffix, filepath.Join("snapshots", "*.tmp")} {
		leftovers, _ := filepath.Glob(filepath.Join(dir, pattern)) // the patterns are right
		for _, f := range leftovers {
			if err := os.RemoveAll(f); err != nil {
				return fmt.Errorf("clean up: %w", err)
			}
		}
	}
	return nil
}
