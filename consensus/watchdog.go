package consensus

import (
	"context"
	"fmt"
	"time"
)

const (
	// lookPause is between two looks of watchDisk.
	lookPause = 500 * time.Millisecond
	// stuckAfter is how long writes may be pending while nothing at all is applied, where other
	// servers can take over.
	stuckAfter = 3 * time.Second
	// yieldEvery is how often a node whose disk stays full gives up the leadership, at most:
	// when all disks are full it would go round for ever.
	yieldEvery = time.Minute
)

// watchDisk runs until the node ends. It keeps the reserve of free space, gives up the
// leadership while the disk is full, and ends the process when the disk hangs.
func (n *Node) watchDisk(ctx context.Context) {
	var dog watchdog
	t := time.NewTicker(lookPause)
	defer t.Stop()
	for {
		if err := n.disk.TendReserve(); err != nil {
			n.cfg.Logger.Warn("disk reserve is not in order", "error", err)
		}
		select {
		case <-t.C:
		case <-n.latch.Done():
			n.closeBatch(haltWait)
			n.halt() // before Raft stands for election as if nothing had happened
			return
		case <-n.closing:
			return
		case <-ctx.Done():
			return
		}
		pending, patience := n.ownPending(), n.cfg.Testing.Patience
		if !n.several.Load() {
			patience *= 10 // there is nobody to take over
		}
		if dog.stuck(pending, n.fsm.busy.Load() || n.restoring.Load(), n.progress(), int(patience/lookPause)) {
			n.latch.Trip(fmt.Errorf("watch raft: no progress for %s with %d writes pending", patience, pending))
		}
		n.yieldDisk(ctx)
	}
}

// watchdog notices that Raft hangs, on a disk that neither works nor fails
// (hashicorp/raft#503). It counts looks instead of reading a clock: a process that was
// itself stopped for an hour looks once when it goes on, and finds no fault.
type watchdog struct {
	seen uint64
	idle int
}

// stuck takes one look, and reports whether so many showed no progress. To be busy applying
// is no fault: only a disk keeps Raft waiting.
func (w *watchdog) stuck(pending int, busy bool, progress uint64, looks int) bool {
	if pending == 0 || busy || progress != w.seen {
		w.seen, w.idle = progress, 0
		return false
	}
	w.idle++
	return w.idle >= looks
}

// ownPending returns how much waits for this server. One of several is not at fault when its
// writes wait for others, and need not exit for it: without a quorum it stops leading, and
// Raft answers them. Its own disk is its own fault, on a follower too.
func (n *Node) ownPending() int {
	pending, _ := n.disk.Writes()
	if !n.several.Load() {
		pending = max(pending, len(n.slots))
	}
	return pending
}

// progress changes whenever something goes on.
func (n *Node) progress() uint64 {
	_, written := n.disk.Writes()
	return n.raft.AppliedIndex() + n.batches.Load() + written
}

// yieldDisk leaves the leadership to another server while this one has no room for
// writes.
func (n *Node) yieldDisk(ctx context.Context) {
	leads := n.IsLeader()
	if !leads && n.yielded.IsZero() || !n.several.Load() {
		return
	}
	if n.disk.Writable() == nil {
		n.yielded = time.Time{} // the next time is another one
		return
	}
	now := n.cfg.Now()
	if !leads || !n.yielded.IsZero() && now.Sub(n.yielded) < yieldEvery {
		return
	}
	n.yielded = now
	if err := n.TransferLeadership(ctx); err != nil {
		n.cfg.Logger.Warn("the disk is nearly full, and the leadership could not be handed over", "error", err)
		return
	}
	n.cfg.Logger.Warn("the disk is nearly full: another server leads now")
}
