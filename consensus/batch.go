package consensus

import (
	"sync"

	"github.com/hashicorp/raft"
	"github.com/tenement-fleet/tenement/consensus/state"
)

const (
	// An entry takes commands up to this many bytes, or one. Bigger ones cost more than
	// they save: bolt writes the entries beside a new one again.
	maxEntryBytes = 8 << 10
	// maxEntries is how many entries Raft may have in hand: less than the room of its
	// channel, so that giving it one never waits.
	maxEntries = 64
)

// proposal is a command on its way into the log. It holds one of the node's slots.
type proposal struct {
	command []byte
	done    chan answer // takes one without a reader
}

type answer struct {
	result state.Result
	err    error
}

// entry is a log entry that Raft was given.
type entry struct {
	future    raft.ApplyFuture
	proposals []proposal
}

// batch turns proposals into entries: while some are being written those that come wait,
// and share the next write, most of them an entry too. The next entries are formed the
// moment that a write ends, by Raft's own main loop: to wake somebody for it would leave
// the disk idle, and to form them earlier would close them to those who come meanwhile.
type batch struct {
	apply   func(data []byte) raft.ApplyFuture
	entries chan entry // in the order of the log; has room for maxEntries

	mu         sync.Mutex
	waiting    []proposal
	unanswered int  // entries that Raft has in hand
	writing    bool // some of them are not on disk yet
	closed     bool
	done       chan struct{} // closed when closed and nothing is unanswered
}

func newBatch(apply func([]byte) raft.ApplyFuture) *batch {
	return &batch{apply: apply, entries: make(chan entry, maxEntries), done: make(chan struct{})}
}

// add gives proposals to Raft, now or as soon as what is being written is written. Those
// that are given at once share that write. Zero proposals are left out.
func (b *batch) add(some ...proposal) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, p := range some {
		switch {
		case p.done == nil:
		case b.closed:
			p.done <- answer{err: errClosing}
		default:
			b.waiting = append(b.waiting, p)
		}
	}
	b.send()
}

// entriesWritten is called when Raft has written entries to disk.
func (b *batch) entriesWritten() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.writing = false
	b.send()
}

// entryAnswered is called when Raft has answered for an entry, written or not.
func (b *batch) entryAnswered() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.unanswered--
	b.writing = b.writing && b.unanswered > 0
	b.send()
	if b.closed && b.unanswered == 0 {
		close(b.done)
	}
}

// close refuses what waits and what is yet to come. The channel that it returns is
// closed when Raft has answered for everything that it was given: it does so as long as
// it runs, and forgets some of it when it is stopped.
func (b *batch) close() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return b.done
	}
	b.closed = true
	for _, p := range b.waiting {
		p.done <- answer{err: errClosing}
	}
	b.waiting = nil
	if b.unanswered == 0 {
		close(b.done)
	}
	return b.done
}

// send gives Raft all that waits and that it has room for, unless it is writing.
func (b *batch) send() {
	if b.writing {
		return
	}
	for len(b.waiting) > 0 && b.unanswered < maxEntries {
		size := 0
		var commands [][]byte
		for _, p := range b.waiting {
			if size += len(p.command); len(commands) > 0 && size > maxEntryBytes {
				break
			}
			commands = append(commands, p.command)
		}
		sent := b.waiting[:len(commands):len(commands)]
		b.waiting = b.waiting[len(commands):]
		b.writing = true
		b.unanswered++
		b.entries <- entry{b.apply(state.Entry(commands...)), sent}
	}
}

// answerProposals gives proposers the results of their commands, until the batch is closed and
// Raft has answered for all of it.
func (n *Node) answerProposals() {
	for {
		select {
		case e := <-n.batch.entries:
			n.answerEntry(e)
		case <-n.batch.done:
			return
		}
	}
}

func (n *Node) answerEntry(e entry) {
	err := e.future.Error()
	var results []state.Result
	if err != nil {
		err = raftError(err)
	} else {
		results, _ = e.future.Response().([]state.Result)
	}
	for i, p := range e.proposals {
		a := answer{err: err}
		switch {
		case i < len(results):
			a.result = results[i]
		case err == nil: // the latch has tripped before it was applied
			a.err = stopped(n.latch.Err())
		}
		p.done <- a
		<-n.slots
	}
	n.batch.entryAnswered()
}
