package consensus

import (
	"fmt"
	"strconv"
)

// applyAhead brings the state up to what is known to be committed, before Raft does: Raft applies
// nothing after its last snapshot until a leader says what is committed, so that a server which
// finds no leader would serve a state from hours ago. Each entry says what was committed when the
// leader wrote it, and Close notes the exact index. Raft's own entries wait for applyAhead, and are
// skipped as far as it came; see [fsm.ApplyBatch]. It does nothing if the state was replaced more
// often than restores: a leader has sent a newer one.
func (n *Node) applyAhead(restores int) error {
	defer close(n.fsm.ready)
	if n.votesAlone() {
		return nil // Raft will have done it before Open returns
	}
	first, err := strconv.ParseUint(n.raft.Stats()["last_snapshot_index"], 10, 64)
	if err != nil {
		return fmt.Errorf("read snapshot index: %w", err)
	}
	committed, err := n.disk.KnownCommitted()
	if err != nil {
		return fmt.Errorf("read what is committed: %w", err)
	}
	n.fsm.mu.Lock()
	defer n.fsm.mu.Unlock()
	if n.fsm.restores != restores {
		return nil
	}
	if err := n.fsm.replay(n.disk, first+1, committed); err != nil {
		return err
	}
	n.fsm.ahead = committed
	return nil
}

// noteCommitted lets the next start know what this one knew.
func (n *Node) noteCommitted() {
	if n.latch.Err() != nil || n.votesAlone() {
		return
	}
	if err := n.disk.NoteCommitted(n.raft.CommitIndex()); err != nil {
		n.cfg.Logger.Warn("could not note what is committed", "error", err)
	}
}

// committed returns what Raft knows to be committed.
func (n *Node) committed() uint64 {
	r := n.begun.Load()
	if r == nil {
		return 0 // its first entry is being written
	}
	return r.CommitIndex()
}
