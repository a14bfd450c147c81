package consensus

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/disk"
	"github.com/tenement-fleet/tenement/consensus/state"
)

// raftDirName is the directory of Raft's files below Config.Dir.
const raftDirName = "raft"

const (
	// maxPending is how many writes may wait for Raft at once. More wait for a slot.
	maxPending = 1000
	// electionWait bounds Open's wait for leadership.
	electionWait = 30 * time.Second
)

// Node is this server's part in the cluster. Its methods may be called from several
// goroutines.
type Node struct {
	cfg     Config
	id      Identity
	latch   *disk.Latch
	disk    *disk.Store
	metrics *metrics
	store   *state.Store
	fsm     *fsm
	raft    *raft.Raft
	begun   atomic.Pointer[raft.Raft] // the same, for what Raft calls before it is returned
	batches atomic.Uint64             // applied

	slots     chan struct{} // holds one value for everything pending
	batch     *batch
	forwarder *forwarder
	commits   chan struct{} // holds a value if followers are to be told what is committed

	notify    chan bool // from Raft, which blocks on it
	lead      leadership
	leaders   *leaders
	quorum    *quorum
	pilot     autopilot
	several   atomic.Bool // there are other members
	restoring atomic.Bool // a snapshot is being restored

	caughtUp    chan struct{} // closed once the node knows what the leader knew
	removed     chan struct{} // closed when the node is no longer a member
	wasMember   bool          // belongs to lookAfterVoters, as the next
	timesMissed int           // looks in a row that did not find the node among the members
	yielded     time.Time     // last hand-over because of a full disk; belongs to watchDisk

	handingOver chan struct{}      // holds a value while Raft hands over, and for ever once it is halted
	halt        func() raft.Future // haltRaft; only the first call's future can be waited on
	closing     chan struct{}      // closed when Close begins
	close       func() error       // shutDown, once
	stop        context.CancelFunc // ends the workers
	workers     sync.WaitGroup
}

// Open starts the node of cfg.Dir. With an empty directory the node founds a cluster, or joins
// that of cfg.Join. Open returns once the node knows what the cluster knew. A member of a cluster
// of several does not wait for that: it serves what it knows, and [Node.CaughtUp] tells when it
// has heard of a leader.
func Open(ctx context.Context, cfg Config) (*Node, error) {
	cfg.setDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	n := &Node{
		cfg:     cfg,
		latch:   disk.NewLatch(cfg.Fatal),
		metrics: newMetrics(),
		store:   state.New(),
		slots:   make(chan struct{}, maxPending),
		commits: make(chan struct{}, 1),
		notify:  make(chan bool, 8),

		caughtUp:    make(chan struct{}),
		removed:     make(chan struct{}),
		handingOver: make(chan struct{}, 1),
		closing:     make(chan struct{}),
		stop:        func() {},
	}
	n.close = sync.OnceValue(n.shutDown)
	n.store.Observe(cfg.Applied)
	n.pilot.reset()
	n.lead.changed = make(chan struct{})
	n.batch = newBatch(func(entry []byte) raft.ApplyFuture { return n.raft.Apply(entry, enqueueWait) })
	if err := n.start(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("open consensus: %w", err), n.Close()) //nolint:contextcheck // Close takes none
	}
	return n, nil
}

func (n *Node) start(ctx context.Context) error {
	if err := n.openFiles(); err != nil {
		return err
	}
	background, stop := context.WithCancel(context.WithoutCancel(ctx)) // Close ends it
	n.stop = stop
	if err := n.startRaft(background); err != nil {
		return err
	}
	if err := n.metrics.register(n); err != nil {
		return err
	}
	n.workers.Go(func() { n.followLeadership(background) })
	n.workers.Go(func() { n.watchDisk(background) })
	n.workers.Go(n.answerProposals)
	n.workers.Go(func() { n.spreadCommits(background) })
	n.workers.Go(func() { n.lookAfterVoters(background) })
	if n.votesAlone() {
		if err := n.electSelf(ctx); err != nil {
			return err
		}
		close(n.caughtUp)
		if err := n.initCluster(ctx); err != nil {
			return err
		}
		n.workers.Go(func() { n.completeDescription(background) })
		return nil
	}
	n.workers.Go(func() { n.catchUp(background) })
	if n.id.Joining {
		return n.joinCluster(ctx)
	}
	return nil
}

// votesAlone reports whether this node is the only one that can lead.
func (n *Node) votesAlone() bool {
	all := slices.DeleteFunc(slices.Clone(n.servers()), func(s raft.Server) bool { return s.Suffrage != raft.Voter })
	return len(all) == 1 && string(all[0].ID) == n.id.ID
}

func (n *Node) startRaft(ctx context.Context) (err error) {
	// Raft panics when it can't read its log, before it has started anything.
	defer func() {
		if r := recover(); r != nil {
			err = n.damaged(fmt.Errorf("%v", r))
		}
	}()
	n.fsm = &fsm{
		store: n.store, latch: n.latch, now: n.cfg.Now, applied: n.applied, restored: n.continueLog, ready: make(chan struct{}),
	}
	stored, err := n.disk.Snapshots.List()
	if err != nil {
		return fmt.Errorf("list snapshots: %w", err)
	}
	rc := raftConfig(n.id.ID, n.cfg.Logger, n.notify)
	if n.cfg.Testing.Tune != nil {
		n.cfg.Testing.Tune(rc)
	}
	if err := n.disk.Begin(); err != nil {
		return fmt.Errorf("start raft: %w", err)
	}
	transport := steadyTransport{n.cfg.Transport, n.filterMessages(ctx, n.cfg.Transport.Consumer())}
	r, err := raft.NewRaft(rc, n.fsm, n.disk, n.disk, n.disk.Snapshots, transport)
	if err != nil {
		return n.damaged(err)
	}
	n.begun.Store(r)
	n.raft, n.halt = r, sync.OnceValue(n.haltRaft)
	n.leaders = newLeaders(n.id.ID, n.cfg.Now)
	r.RegisterObserver(raft.NewObserver(nil, false, n.leaders.observe))
	n.quorum = newQuorum(r, n.cfg.Transport, n.id.ID, n.cfg.Now)
	n.forwarder = newForwarder(n.cfg.Forward)
	n.countServers()
	if err := n.applyAhead(min(len(stored), 1)); err != nil {
		return fmt.Errorf("start raft: %w", err)
	}
	if n.id.Joining || n.isMember() {
		return nil
	}
	return fmt.Errorf("start raft: the log in %s is not that of node %s, which %s names: it knows %v: "+
		"if the node was removed from its cluster, %s",
		n.raftDir(), n.id.ID, identityFile, n.servers(), JoinAnew)
}

// damaged says what to do when Raft can't read what it has written.
func (n *Node) damaged(err error) error {
	return fmt.Errorf("start raft: %w: the disk has lost or changed what was written to %s: restore a copy of it, "+
		"or remove this server from the cluster and let it join as a new one, without that directory, %s and the secret beside it",
		err, n.raftDir(), identityFile)
}

// continueLog is told with which entry a restored snapshot ends. When a user restores one, the
// leader's log keeps the hole before it, so that the others are sent the snapshot.
func (n *Node) continueLog(index, term uint64) error {
	if r := n.begun.Load(); r != nil && r.State() == raft.Leader {
		return nil
	}
	return n.disk.ContinueFrom(index, term)
}

// applied is told how long a batch of entries took to apply.
func (n *Node) applied(took time.Duration) {
	n.batches.Add(1)
	if n.several.Load() {
		n.wakeSpreader()
	}
	n.metrics.apply.Observe(took.Seconds())
}

// electSelf makes a cluster of one elect itself without waiting for a time-out, and
// waits for the leadership.
func (n *Node) electSelf(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, electionWait)
	defer cancel()
	if err := callElection(n.cfg.Transport, n.id.ID); err != nil {
		n.cfg.Logger.Warn("election will wait for its time-out", "error", err)
	}
	for {
		leading, changed := n.Leadership()
		if leading {
			return nil
		}
		select {
		case <-changed:
		case <-n.latch.Done():
			return n.latch.Err()
		case <-ctx.Done():
			return fmt.Errorf("wait for leadership: %w", ctx.Err())
		}
	}
}

// initCluster names a new cluster, or checks that the log is of the cluster that node.json names.
// Then it stores this node's description.
func (n *Node) initCluster(ctx context.Context) error {
	_, err := n.propose(ctx, &state.Command{InitCluster: &state.InitCluster{ClusterID: n.id.ClusterID}})
	if api.CodeOf(err) == api.CodeConflict {
		return fmt.Errorf("%w: %s says %s: log and identity are from different clusters", err, identityFile, n.id.ClusterID)
	}
	if err != nil {
		return err
	}
	_, err = n.DescribeNode(ctx, n.self())
	if err != nil && !n.id.Bootstrapping && api.CodeOf(err) == api.CodeDiskFull {
		n.cfg.Logger.Warn("what this node is could not be updated", "error", err)
		return nil // a node that runs already goes on, for reads and to be cleaned up
	}
	if err != nil || !n.id.Bootstrapping {
		return err
	}
	n.id.Bootstrapping = false
	return n.id.save(n.cfg.Dir)
}

// ID returns the node's id, a UUID that its directory keeps.
func (n *Node) ID() string { return n.id.ID }

// ClusterID returns the cluster's id, a UUID.
func (n *Node) ClusterID() string { return n.id.ClusterID }
