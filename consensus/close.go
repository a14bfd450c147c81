package consensus

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// closeWait bounds each wait of Close.
	closeWait = 10 * time.Second
	// haltWait bounds the wait for Raft's answers after the latch has tripped. Raft gives
	// them at once, unless it hangs, and stands for election after a second.
	haltWait = 500 * time.Millisecond
	// handOverWait bounds the hand-over of a leader that stops.
	handOverWait = 2 * time.Second
)

// Close ends the node: it takes no new writes, finishes the pending ones, stops Raft and closes
// the files. Further calls return the same.
func (n *Node) Close() error { return n.close() }

func (n *Node) shutDown() error {
	if n.raft != nil {
		n.handOverBeforeClose()
	}
	close(n.closing)
	var errs []error
	if n.raft != nil {
		n.forwarder.close()
		errs = append(errs, n.drainWrites(), n.stopRaft())
		n.noteCommitted()
	} else if n.cfg.Transport != nil {
		errs = append(errs, n.cfg.Transport.Close())
	}
	n.stop()
	errs = append(errs, n.waitForWorkers())
	n.metrics.unregister()
	if n.disk != nil {
		errs = append(errs, n.disk.Close())
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("close consensus: %w", err)
	}
	return nil
}

// handOverBeforeClose leaves the leadership to another server, so that writes wait for a few
// milliseconds instead of an election's time-out. It is no fault if that does not work.
func (n *Node) handOverBeforeClose() {
	if !n.IsLeader() || n.votesAlone() || n.latch.Err() != nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), handOverWait)
	defer cancel()
	if err := n.TransferLeadership(ctx); err != nil {
		n.cfg.Logger.Warn("could not hand over the leadership", "error", err)
	}
}

// drainWrites waits for everything pending by taking all slots: Raft does not answer for all
// that it has in hand when it is told to stop.
func (n *Node) drainWrites() error {
	timeout := time.NewTimer(closeWait)
	defer timeout.Stop()
	for range cap(n.slots) {
		select {
		case n.slots <- struct{}{}:
		case <-n.latch.Done():
			n.closeBatch(haltWait)
			return nil
		case <-timeout.C:
			n.closeBatch(0)
			return fmt.Errorf("drain writes: some are still pending after %s", closeWait)
		}
	}
	n.closeBatch(closeWait)
	return nil
}

// closeBatch closes the batch and waits for its last answers, but not for ever.
func (n *Node) closeBatch(wait time.Duration) {
	select {
	case <-n.batch.close():
	case <-time.After(wait):
	}
}

func (n *Node) stopRaft() error {
	stopped := make(chan error, 1)
	go func() { stopped <- n.halt().Error() }()
	select {
	case err := <-stopped:
		return err
	case <-time.After(closeWait):
		return fmt.Errorf("stop raft: still running after %s", closeWait)
	}
}

// haltRaft shuts Raft down. Raft would never answer a hand-over that it was given and had not
// begun: so that comes first, unless Raft hangs.
func (n *Node) haltRaft() raft.Future {
	select {
	case n.handingOver <- struct{}{}:
	case <-time.After(haltWait):
	}
	return n.raft.Shutdown()
}

// waitForWorkers waits for the goroutines. One of them hangs if Raft does, or was stopped with an
// answer outstanding.
func (n *Node) waitForWorkers() error {
	done := make(chan struct{})
	go func() {
		n.workers.Wait()
		if n.quorum != nil {
			n.quorum.close()
		}
		close(done)
	}()
	select {
	case <-done:
		return nil
	case <-time.After(closeWait):
		return fmt.Errorf("join goroutines: still running after %s", closeWait)
	}
}
