package consensus

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/disk"
	"github.com/tenement-fleet/tenement/consensus/state"
)

// Config is what a [Node] is made from.
type Config struct {
	// Dir holds node.json and raft/. It is created if missing.
	Dir string
	// Node is how this server describes itself. Its ID is filled from node.json.
	Node api.Node
	// Fatal is called once, when the node can't go on: a write to its disk has failed, it
	// makes no progress, or it read what it can't understand. The process should end; a
	// new one finds everything that was acknowledged. Fatal must not wait for Close.
	Fatal func(error)

	// Transport carries Raft's messages; nil keeps them in memory, for a cluster of one.
	// It is closed with the node. Its local address is the node's peer address.
	Transport Transport
	// Join makes a node without a log a member of an existing cluster, instead of founding
	// one. A node that is a member already ignores all of it but the cluster's id.
	Join *Join
	// Forward sends commands to the leader, whose ApplyForwarded answers, and ReadIndex
	// asks its VerifiedIndex. They wrap [ErrNotSent] in their error when nothing can have
	// reached it. A cluster of one needs neither.
	Forward   func(ctx context.Context, leader string, batch []Forwarded) ([]ForwardResult, error)
	ReadIndex func(ctx context.Context, leader string) (uint64, error)
	// Authorize decides, on the leader, whether an actor may have a command that another node
	// forwards; nil allows nothing but what nodes say of themselves. The command is nil when the
	// actor asks for something that is none: see [Node.AuthorizeActor].
	Authorize func(Actor, *state.Command) error
	// Export changes the state on its way into a snapshot file, and Import on its way out of one.
	// Default: no change.
	Export, Import func(*state.View) *state.View
	// Applied is told of every command that has an effect; see [state.Store.Observe]. It may be nil.
	Applied func(state.Change)
	// LeaseTTL is for how long [Node.GrantLease] grants. Default 10 s.
	LeaseTTL time.Duration
	// Stabilization is how long a server must be healthy before it is given a vote, and
	// DeadAfter how long it must be silent before a healthy one gets its vote. Default
	// 10 s each.
	Stabilization, DeadAfter time.Duration
	// LockWait is how long Open waits for another process to let go of Dir. Default 1 s.
	LockWait time.Duration
	// Below LowWater bytes of free space writes are refused. Reserve bytes are kept in a
	// file, and given up for Raft's own needs when next to nothing is left. Both default
	// to 64 MiB; a negative value turns them off.
	LowWater, Reserve api.Size
	// FreeSpace tells the free bytes of the file system that holds dir. Default: asks it.
	FreeSpace func(dir string) (api.Size, error)

	Logger     *slog.Logger          // default: discards
	Now        func() time.Time      // default: time.Now
	Registerer prometheus.Registerer // default: no metrics

	// Testing is nil on every server.
	Testing *Testing
	// lookEvery is how often the leader looks at its members. Default 1 s.
	lookEvery time.Duration
	// openLog lets tests come between Raft and its file; see [disk.Config].
	openLog func(open func() (disk.LogFile, error)) (disk.LogFile, error)
}

// The defaults of a [Config].
const (
	DefaultLeaseTTL      = 10 * time.Second
	DefaultStabilization = 10 * time.Second
	DefaultDeadAfter     = 10 * time.Second
)

// Testing lets tests and simulations come between a node and its machine.
type Testing struct {
	// OpenLog opens the store of Raft's log, term and vote, instead of a file in dir.
	OpenLog func(dir string) (LogFile, error)
	// Tune changes Raft's settings.
	Tune func(*raft.Config)
	// Patience is how long the disk may keep Raft waiting. A loaded machine needs more than the
	// default, stuckAfter, and so does false time, which goes on while a machine is stopped.
	Patience time.Duration
}

// LogFile holds Raft's log, term and vote.
type LogFile disk.LogFile

// Transport carries Raft's messages between nodes.
type Transport interface {
	raft.Transport
	raft.WithPreVote
	raft.WithClose
}

func (c *Config) setDefaults() {
	setDefault(&c.LeaseTTL, DefaultLeaseTTL)
	setDefault(&c.Stabilization, DefaultStabilization)
	setDefault(&c.DeadAfter, DefaultDeadAfter)
	setDefault(&c.lookEvery, time.Second)
	setDefault(&c.LowWater, 64*api.MiB)
	setDefault(&c.Reserve, 64*api.MiB)
	c.LowWater, c.Reserve = max(c.LowWater, 0), max(c.Reserve, 0)
	c.Testing = new(*cmp.Or(c.Testing, &Testing{})) // a copy, because nodes may share the caller's
	setDefault(&c.Testing.Patience, stuckAfter)
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	c.Node.SetDefaults()
}

func setDefault[T comparable](p *T, v T) {
	var zero T
	if *p == zero {
		*p = v
	}
}

func (c *Config) validate() error {
	if c.Dir == "" {
		return errors.New("check consensus config: Dir is empty")
	}
	if c.Fatal == nil {
		return errors.New("check consensus config: Fatal is nil")
	}
	n := c.Node
	n.ID = "checked when it is known"
	if err := n.Validate(); err != nil {
		return fmt.Errorf("check consensus config: node: %w", err)
	}
	return nil
}

// raftConfig returns Raft's settings for a node. A cluster of one does not wait for the time-outs,
// see [Node.electSelf].
func raftConfig(id string, log *slog.Logger, notify chan<- bool) *raft.Config {
	rc := raft.DefaultConfig()
	rc.LocalID = raft.ServerID(id)
	rc.Logger = raftLogger(log)
	rc.NotifyCh = notify
	rc.MaxAppendEntries = 256 // entries that share one fsync, and one batch of the FSM
	rc.BatchApplyCh = true    // so that batch can give Raft an entry from Raft's own goroutine
	rc.TrailingLogs = 10_240
	rc.SnapshotThreshold = 8192
	rc.SnapshotInterval = 20 * time.Second // between looks whether it is time for one
	rc.NoLegacyTelemetry = true
	rc.ShutdownOnRemove = false // the owner of a removed node stops it, see [Node.Removed]
	// Followers notice a dead leader after 1 to 3 s. Two of three have to notice it to elect the
	// next: 2.0 s (p50), 2.8 s (p99). With shorter time-outs a leader that is starved of CPU for a
	// second would lose the leadership.
	rc.HeartbeatTimeout = time.Second
	rc.ElectionTimeout = time.Second
	// This decides only how soon a leader that is cut off notices: consistent reads don't need it.
	rc.LeaderLeaseTimeout = time.Second
	return rc
}
