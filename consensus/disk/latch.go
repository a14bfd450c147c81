package disk

import "sync"

// Latch remembers the first failure that a node must not survive. After a failed write
// nobody knows what is on the disk: Raft would try again with the next entry, succeed,
// and leave a hole in the log. So the node writes nothing any more, and the process ends.
type Latch struct {
	once  sync.Once
	done  chan struct{}
	err   error // written before done is closed
	fatal func(error)
}

// NewLatch returns a latch that calls fatal, once, with the first failure.
func NewLatch(fatal func(error)) *Latch {
	return &Latch{done: make(chan struct{}), fatal: fatal}
}

// Trip notes a failure, and calls fatal if it is the first.
func (l *Latch) Trip(err error) {
	l.once.Do(func() {
		l.err = err
		close(l.done)
		l.fatal(err)
	})
}

// shut notes a failure and does not call fatal: the node is ending anyway.
func (l *Latch) shut(err error) {
	l.once.Do(func() {
		l.err = err
		close(l.done)
	})
}

// Err returns the failure, nil if there was none.
func (l *Latch) Err() error {
	select {
	case <-l.done:
		return l.err
	default:
		return nil
	}
}

// Done returns a channel that is closed by the first failure.
func (l *Latch) Done() <-chan struct{} { return l.done }
