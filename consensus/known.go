package consensus

import (
	"context"
	"fmt"
	"io"

	"github.com/hashicorp/raft"
)

// filterMessages hands the leader's messages to Raft, without the entries that are certainly here,
// until ctx ends. A leader that has missed answers offers entries again which its follower has
// replaced by a snapshot. Raft's follower then looks for the entry before them, finds none, and
// refuses: the leader goes back further, and ends with a snapshot that is older than what the
// follower has. Committed entries may be taken out: they are the same everywhere (Raft's Leader
// Completeness).
func (n *Node) filterMessages(ctx context.Context, in <-chan raft.RPC) <-chan raft.RPC {
	out := make(chan raft.RPC)
	n.workers.Go(func() {
		for {
			select {
			case rpc := <-in:
				if n.answerKnown(rpc) {
					continue
				}
				select {
				case out <- rpc:
				case <-ctx.Done():
					return
				}
			case <-ctx.Done():
				return
			}
		}
	})
	return out
}

// answerKnown takes known entries out of a message. A snapshot that holds nothing new it answers
// itself, and returns true.
func (n *Node) answerKnown(rpc raft.RPC) bool {
	r := n.begun.Load()
	if r == nil {
		return false
	}
	switch m := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		if len(m.Entries) > 0 || m.PrevLogEntry > 0 { // else a heartbeat
			n.trimKnown(r, m)
		}
	case *raft.InstallSnapshotRequest:
		if have, term := n.lastKnown(r); m.Term == r.CurrentTerm() && m.LastLogIndex <= have {
			if m.LastLogIndex == have {
				n.checkTerm(have, term, m.LastLogTerm)
			}
			_, _ = io.Copy(io.Discard, rpc.Reader) // what follows on the connection is another message
			rpc.Respond(&raft.InstallSnapshotResponse{RPCHeader: raft.RPCHeader{ProtocolVersion: m.ProtocolVersion}, Term: m.Term, Success: true}, nil)
			return true
		}
	}
	return false
}

func (n *Node) trimKnown(r *raft.Raft, m *raft.AppendEntriesRequest) {
	// Raft takes all of its log up to that index for committed. What the message does not cover
	// may be from another leader, and about to be replaced.
	m.LeaderCommitIndex = min(m.LeaderCommitIndex, m.PrevLogEntry+uint64(len(m.Entries)))
	if first, err := n.disk.FirstIndex(); err != nil || m.PrevLogEntry >= first && first > 0 {
		return // Raft finds what it looks for
	}
	index, term := n.lastKnown(r)
	if m.PrevLogEntry >= index {
		return
	}
	at := index - m.PrevLogEntry - 1
	if at < uint64(len(m.Entries)) && m.Term >= r.CurrentTerm() && !n.checkTerm(index, term, m.Entries[at].Term) {
		return
	}
	for len(m.Entries) > 0 && m.Entries[0].Index <= index {
		m.Entries = m.Entries[1:]
	}
	m.PrevLogEntry, m.PrevLogTerm = index, term
}

// checkTerm trips the latch if the leader has another entry at an index than this node. That entry
// is then the end of a snapshot that this node restored as the leader. It lost the leadership
// before any other node had the snapshot, and the cluster went on without it.
func (n *Node) checkTerm(index, term, leaders uint64) bool {
	if term != leaders {
		n.latch.Trip(fmt.Errorf("follow the leader: entry %d is of term %d here, of term %d there: this node has restored a snapshot "+
			"that the cluster did not take over: %s", index, term, leaders, JoinAnew))
	}
	return term == leaders
}

// lastKnown returns the last entry that this node has and that is certainly committed; 0 for none.
func (n *Node) lastKnown(r *raft.Raft) (index, term uint64) {
	if stored, err := n.disk.Snapshots.List(); err == nil && len(stored) > 0 {
		index, term = stored[0].Index, stored[0].Term
	}
	var l raft.Log
	if committed := r.CommitIndex(); committed > index && n.disk.GetLog(committed, &l) == nil {
		return committed, l.Term
	}
	return index, term
}
