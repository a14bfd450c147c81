// Package replicas sends pictures of this node's instances to other nodes, keeps theirs, and restores
// the data of an instance whose node is lost. DESIGN.md says why a recorded replica is whole.
package replicas

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/internal/keylock"
	"github.com/tenement-fleet/tenement/runtime/chunks"
	"github.com/tenement-fleet/tenement/runtime/replica"
	"github.com/tenement-fleet/tenement/server/peering"
)

const (
	changesAtOnce = 4
	copiesAtOnce  = 2
	// sendRate bounds the bytes a second that all pictures of a node take together.
	sendRate = 64 << 20
	// callTimeout bounds one call to another node, or one write to the state.
	callTimeout = 30 * time.Second
)

// State is the replicated state.
type State interface {
	peering.Viewer
	ConsistentView(ctx context.Context) (*state.View, error)
	ReportReplicas(ctx context.Context, reports []state.ReplicaReport) error
}

// Instances is this node's instances and their data directories.
type Instances interface {
	// AtRest reports whether neither the program nor a command of an instance runs.
	AtRest(ref api.Ref) bool
	// Observed returns what this node knows of an instance. The state learns it later.
	Observed(ref api.Ref) (api.Observed, bool)
	// IsCopy reports whether the data here were sent to another node after the last failover.
	IsCopy(ref api.Ref) bool
	// WhileStill calls f while nothing can change the data.
	WhileStill(ctx context.Context, ref api.Ref, f func(context.Context) error) error
	// ReadData ends f before the directory is replaced.
	ReadData(ctx context.Context, ref api.Ref, f func(context.Context, *os.Root) error) error
}

// Config configures [New].
type Config struct {
	Dir       string // is made on demand
	State     State
	Calls     *peering.Cluster
	Instances Instances
	// Room returns an error while the disk is too full for more data.
	Room   func() error
	Now    func() time.Time
	Logger *slog.Logger
}

// Keeper does a node's work on replicas.
type Keeper struct {
	cfg    Config
	chunks *chunks.Store
	limit  *replica.Limit
	sent   prometheus.Counter
	opened time.Time

	// Whole copies have their own senders, so the repairs after the loss of a node hold up no changes.
	changes, copies *queue

	sending   keylock.Locks[api.Ref]
	pinning   sync.RWMutex            // excludes new pins while chunks are dropped
	dropping  keylock.Locks[struct{}] // guards inherited
	inherited []string                // the last process's pins, whose records may still come

	mu      sync.Mutex
	own     map[api.Ref]*progress
	refused map[string]refusal            // by node
	held    map[peering.Picture]time.Time // when each recent pin was asked for
	stuck   map[api.Ref]failure           // the last fetch, if it has failed
	forks   map[api.Ref]fork              // of the instances that failed over from this node
}

// New returns a keeper. It writes nothing yet.
func New(cfg Config) *Keeper {
	store := chunks.New(cfg.Dir, cfg.Now)
	inherited, _ := store.Pins(pinPrefix) // clean logs why they can't be listed
	return &Keeper{
		cfg: cfg, chunks: store, inherited: inherited, limit: replica.NewLimit(sendRate), opened: cfg.Now(),
		sent: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "tenement_replica_sent_bytes_total", Help: "Bytes that this node has sent to replicas.",
		}),
		changes: newQueue(), copies: newQueue(),
		own: map[api.Ref]*progress{}, refused: map[string]refusal{}, held: map[peering.Picture]time.Time{}, stuck: map[api.Ref]failure{},
	}
}

// Run sends pictures and cleans up until ctx ends.
func (k *Keeper) Run(ctx context.Context) {
	var loops sync.WaitGroup
	defer loops.Wait()
	loops.Go(func() { k.keepClean(ctx) })
	loops.Go(func() { k.changes.run(ctx, changesAtOnce, k.replicate) })
	loops.Go(func() { k.copies.run(ctx, copiesAtOnce, k.replicate) })
	loops.Go(func() { k.watchForks(ctx) })
	k.watch(ctx)
}

func (k *Keeper) basePath(name string) string { return filepath.Join(k.cfg.Dir, "bases", name) }

// recordOf returns a copy of an instance's record, or an empty one.
func recordOf(v *state.View, ref api.Ref) api.Replica {
	if r, ok := v.Replica(ref); ok {
		return *r
	}
	return api.Replica{Service: ref.Service, ID: ref.ID}
}

func reportOf(in *api.Instance, r api.Replica) state.ReplicaReport {
	return state.ReplicaReport{Replica: r, Generation: in.Generation, CreatedAt: in.CreatedAt}
}

// report writes a record as the node of an instance. Consensus joins concurrent writes in one entry.
func (k *Keeper) report(ctx context.Context, in *api.Instance, r api.Replica) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	err := k.cfg.State.ReportReplicas(ctx, []state.ReplicaReport{reportOf(in, r)})
	if err != nil {
		return err
	}
	if now := recordOf(k.cfg.State.View(), in.Ref()); now.Revision == r.Revision || now.Picture != r.Picture {
		return api.Errorf(api.CodeConflict, "record replica of %s: the instance has changed meanwhile: try again", in.Ref())
	}
	return nil
}
