package consensus

import (
	"fmt"
	"strconv"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
)

// metrics are the node's own few figures. Raft's library has its own registry with a
// hundred more, which nobody would look at.
type metrics struct {
	fsync, apply prometheus.Histogram
	refused      prometheus.Counter
	unregister   func()
}

func newMetrics() *metrics {
	seconds := prometheus.ExponentialBuckets(0.0001, 2, 16) // 0.1 ms to 3.3 s
	return &metrics{
		fsync: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "tenement_raft_store_seconds", Help: "Time to write a batch of log entries to disk.", Buckets: seconds,
		}),
		apply: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "tenement_raft_apply_seconds", Help: "Time to apply a batch of committed entries.", Buckets: seconds,
		}),
		refused: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "tenement_raft_writes_refused_total", Help: "Writes refused because the disk is nearly full.",
		}),
		unregister: func() {},
	}
}

// register shows the figures of n, which must have its Raft.
func (m *metrics) register(n *Node) error {
	if n.cfg.Registerer == nil {
		return nil
	}
	all := prometheus.NewRegistry() // one collector for the others
	all.MustRegister(m.fsync, m.apply, m.refused)
	gauge := func(name, help string, value func() float64) {
		all.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "tenement_raft_" + name, Help: help}, value))
	}
	gauge("leader", "1 on the node that leads.", func() float64 {
		if n.raft.State() == raft.Leader {
			return 1
		}
		return 0
	})
	gauge("applied_index", "Last log entry applied.", func() float64 { return float64(n.raft.AppliedIndex()) })
	gauge("last_index", "Last log entry on disk.", func() float64 { return float64(n.raft.LastIndex()) })
	gauge("commit_index", "Last log entry committed.", func() float64 { return float64(n.raft.CommitIndex()) })
	gauge("snapshot_index", "Last log entry in the newest snapshot.", func() float64 {
		index, _ := strconv.ParseFloat(n.raft.Stats()["last_snapshot_index"], 64)
		return index
	})
	gauge("term", "Current term.", func() float64 { return float64(n.raft.CurrentTerm()) })
	gauge("pending_writes", "Writes that have not been answered yet.", func() float64 { return float64(len(n.slots)) })
	if err := n.cfg.Registerer.Register(all); err != nil {
		return fmt.Errorf("register metrics: %w", err)
	}
	m.unregister = func() { n.cfg.Registerer.Unregister(all) }
	return nil
}
