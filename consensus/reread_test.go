package consensus

import (
	"context"
	"io"
	"sync/atomic"
	"testing"
)

// A connection breaks when the leader dies. A consistent read then asks again.
func TestReadOutlastsBrokenConnection(t *testing.T) {
	inFalseTime(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		m := c.add("node-1")
		m.cfg.Join = c.joining(m)
		readIndex := m.cfg.ReadIndex
		var breaks atomic.Bool
		m.cfg.ReadIndex = func(ctx context.Context, leader string) (uint64, error) {
			if breaks.Swap(false) {
				return 0, io.ErrUnexpectedEOF
			}
			return readIndex(ctx, leader)
		}
		if err := m.tryStart(); err != nil {
			t.Fatal(err)
		}
		breaks.Store(true)
		if _, err := m.ConsistentView(t.Context()); err != nil || breaks.Load() {
			t.Errorf("got %v; the connection broke: %t", err, !breaks.Load())
		}
	})
}
