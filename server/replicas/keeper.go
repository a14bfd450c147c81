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
	kick   chan struct{} // capacity 1

	sending keylock.Locks[api.Ref]
	pinning keylock.Locks[string]

	mu      sync.Mutex
	own     map[api.Ref]*progress
	refused map[string]refusal   // by node
	held    map[string]time.Time // when each recent pin was asked for
}

// New returns a keeper. It writes nothing yet.
func New(cfg Config) *Keeper {
	return &Keeper{
		cfg: cfg, chunks: chunks.New(cfg.Dir, cfg.Now), limit: replica.NewLimit(sendRate), opened: cfg.Now(),
		sent: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "tenement_replica_sent_bytes_total", Help: "Bytes that this node has sent to replicas.",
		}),
		kick: make(chan struct{}, 1),
		own:  map[api.Ref]*progress{}, refused: map[string]refusal{}, held: map[string]time.Time{},
	}
}

// Run sends pictures and cleans up until ctx ends.
func (k *Keeper) Run(ctx context.Context) {
	var loops sync.WaitGroup
	defer loops.Wait()
	loops.Go(func() { k.keepClean(ctx) })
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

// report writes a record as the node of an instance. Consensus joins concurrent writes in one entry.
func (k *Keeper) report(ctx context.Context, in *api.Instance, r api.Replica) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	err := k.cfg.State.ReportReplicas(ctx, []state.ReplicaReport{{Replica: r, Generation: in.Generation, CreatedAt: in.CreatedAt}})
	if err != nil {
		return err
	}
	if now := recordOf(k.cfg.State.View(), in.Ref()); now.Revision == r.Revision || now.Picture != r.Picture {
		return api.Errorf(api.CodeConflict, "record replica of %s: the instance has changed meanwhile: try again", in.Ref())
	}
	return nil
}
