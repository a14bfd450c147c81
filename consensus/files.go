package consensus

import (
	"fmt"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"
	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/disk"
	"github.com/tenement-fleet/tenement/internal/durable"
)

// openFiles opens what is on disk, under the log's lock, and finds out who this node is.
func (n *Node) openFiles() (err error) {
	if open := n.cfg.Testing.OpenLog; open != nil {
		n.cfg.openLog = func(func() (disk.LogFile, error)) (disk.LogFile, error) { return open(n.raftDir()) }
	}
	n.disk, err = disk.Open(disk.Config{
		Dir: n.raftDir(), Latch: n.latch, Now: n.cfg.Now, Logger: n.cfg.Logger, RaftLogger: raftLogger(n.cfg.Logger),
		LowWater: n.cfg.LowWater, Reserve: n.cfg.Reserve, FreeSpace: n.cfg.FreeSpace, LockWait: n.cfg.LockWait,
		Written: n.entriesWritten, Committed: n.committed, MayWait: n.follows, Closing: n.closing, OpenLog: n.cfg.openLog,
	})
	if err != nil {
		return err
	}
	hasLog, err := raft.HasExistingState(n.disk, n.disk, n.disk.Snapshots)
	if err != nil {
		return fmt.Errorf("look for a log: %w", err)
	}
	join := ""
	if n.cfg.Join != nil {
		join = n.cfg.Join.ClusterID
	}
	n.id, err = loadIdentity(n.cfg.Dir, hasLog, join)
	if err != nil {
		return err
	}
	if n.cfg.Transport == nil {
		n.cfg.Transport = memoryTransport(n.id.ID)
	}
	if hasLog && n.id.Bootstrapping {
		hasLog, err = n.forgetBootstrap()
	}
	if hasLog || err != nil {
		return err
	}
	if err := durable.SyncDir(n.raftDir()); err != nil || n.id.Joining {
		return err
	}
	return n.bootstrap()
}

func (n *Node) raftDir() string { return filepath.Join(n.cfg.Dir, raftDirName) }

// entriesWritten is told how long Raft's log entries took to the disk.
func (n *Node) entriesWritten(took time.Duration) {
	n.batch.entriesWritten()
	n.metrics.fsync.Observe(took.Seconds())
}

// follows reports whether Raft runs and does not lead. Only then it may wait for room on a full
// disk: a leader that waited would keep the others from electing one.
func (n *Node) follows() bool {
	r := n.begun.Load()
	return r != nil && r.State() != raft.Leader
}

// DiskFull reports whether changes find no room on this node's disk.
func (n *Node) DiskFull() bool { return api.CodeOf(n.disk.Writable()) == api.CodeDiskFull }

// forgetBootstrap undoes what a bootstrap that was cut short between its two writes has
// left, a term and no entry. It reports whether there are entries. Nobody else has heard of
// the cluster yet, so that the term means nothing.
func (n *Node) forgetBootstrap() (hasLog bool, err error) {
	last, err := n.disk.LastIndex()
	if err != nil || last > 0 {
		return true, err
	}
	stored, err := n.disk.Snapshots.List()
	if err != nil || len(stored) > 0 {
		return true, err
	}
	return false, n.disk.SetUint64([]byte(disk.KeyCurrentTerm), 0)
}

// bootstrap writes the first entry of a new cluster: its only member.
func (n *Node) bootstrap() error {
	members := raft.Configuration{Servers: []raft.Server{{
		ID: raft.ServerID(n.id.ID), Address: n.cfg.Transport.LocalAddr(),
	}}}
	rc := raftConfig(n.id.ID, n.cfg.Logger, nil)
	if err := raft.BootstrapCluster(rc, n.disk, n.disk, n.disk.Snapshots, n.cfg.Transport, members); err != nil {
		return fmt.Errorf("bootstrap cluster: %w", err)
	}
	return nil
}
