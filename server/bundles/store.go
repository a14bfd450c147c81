// Package bundles keeps a cluster's bundles: it takes pushes, keeps three copies of each, fetches and
// unpacks them for this node, and removes what nothing needs. The DESIGN.md of runtime/bundle says why.
package bundles

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus"
	"github.com/tenement-fleet/tenement/internal/keylock"
	"github.com/tenement-fleet/tenement/internal/within"
	"github.com/tenement-fleet/tenement/runtime/chunks"
	"github.com/tenement-fleet/tenement/server/peering"
)

// The space that stays free on the disk. Raft needs 128 MiB. A push stops earlier than a fetch for an
// instance, so that pushes can't keep an instance from starting.
const (
	freeAfterPush  = 512 * api.MiB
	freeAfterFetch = 192 * api.MiB
)

// Config configures [New]. All fields are required.
type Config struct {
	Dir    string // for the unpacked trees
	Chunks *chunks.Store
	Quota  api.Size // bounds the chunks that pushes and repairs bring
	State  *consensus.Node
	Calls  *peering.Cluster
	// Running returns the bundles that this node's processes run from.
	Running    func() ([]string, error)
	Now        func() time.Time
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// Store is one node's part in keeping the bundles.
type Store struct {
	cfg     Config
	opened  time.Time
	life    context.Context
	end     context.CancelFunc
	work    sync.WaitGroup
	locks   keylock.Locks[string] // by the name of a pin, or the digest of a tree
	fetched prometheus.Counter
	short   prometheus.Gauge
	found   atomic.Pointer[findings] // nil unless this node leads
	recheck atomic.Bool              // asks for a repair now

	mu       sync.Mutex
	needed   map[string]time.Time // the last use of each pin and tree since opened
	attempts map[string]*attempt  // the latest for each tree
}

// New returns a store. It does not touch the disk yet.
func New(cfg Config) (*Store, error) {
	s := &Store{cfg: cfg, opened: cfg.Now(), needed: map[string]time.Time{}, attempts: map[string]*attempt{}}
	s.fetched = prometheus.NewCounter(prometheus.CounterOpts{
		Name: "tenement_store_fetched_bytes_total", Help: "Bytes of chunks that this server has fetched from others.",
	})
	s.short = prometheus.NewGauge(prometheus.GaugeOpts{
		Name: "tenement_bundles_short_of_copies", Help: "Bundles that the leader's last repair left with too few copies; 0 on other servers.",
	})
	used := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "tenement_store_bytes", Help: "Bytes of chunks on this server, which store_max_size bounds.",
	}, func() float64 {
		used, _ := cfg.Chunks.Used() // the cleanup logs the error
		return float64(used)
	})
	for _, c := range []prometheus.Collector{s.fetched, s.short, used} {
		if err := cfg.Registerer.Register(c); err != nil {
			return nil, fmt.Errorf("register metrics of bundles: %w", err)
		}
	}
	s.life, s.end = context.WithCancel(context.Background())
	return s, nil
}

// Close ends all writing to the disk, and waits for that.
func (s *Store) Close() error {
	s.mu.Lock()
	s.end()
	s.mu.Unlock()
	s.work.Wait()
	return nil
}

var errClosed = &api.Error{Code: api.CodeUnavailable, Message: "this server is stopping"}

// whileOpen runs f so that Close ends it and waits for it. Requests may outlive their node.
func (s *Store) whileOpen(ctx context.Context, f func(context.Context) error) error {
	s.mu.Lock()
	if s.life.Err() != nil {
		s.mu.Unlock()
		return errClosed
	}
	s.work.Add(1)
	s.mu.Unlock()
	defer s.work.Done()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.life, cancel)() //nolint:contextcheck // either context ends f
	err := f(ctx)
	if err != nil && s.life.Err() != nil {
		return errClosed
	}
	return err
}

// whileUp runs a call to another node, and ends it when the state says that the node is down.
func (s *Store) whileUp(ctx context.Context, node string, call func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	watching.Go(func() {
		defer cancel()
		for ctx.Err() == nil {
			v := s.cfg.State.View()
			if n, ok := v.Node(node); !ok || !n.Reachable() && node != s.cfg.State.ID() {
				return
			}
			select {
			case <-v.Changed():
			case <-ctx.Done():
			}
		}
	})
	return call(ctx)
}

func (s *Store) locked(ctx context.Context, key string, f func() error) error {
	unlock, err := s.locks.Lock(ctx, key)
	if err != nil {
		return err
	}
	defer unlock()
	return f()
}

func (s *Store) nameOf(node string) string {
	if n, ok := s.cfg.State.View().Node(node); ok {
		return n.Name
	}
	return node
}

// on names the server at which an error occurred.
func (s *Store) on(node string, err error) error {
	if err == nil {
		return nil
	}
	return api.Errorf(api.CodeOf(err), "on server %s: %w", s.nameOf(node), err)
}

func (s *Store) asNode(ctx context.Context) context.Context {
	return consensus.WithActor(ctx, consensus.Actor{Node: s.cfg.State.ID()})
}

func (s *Store) pushLimits() chunks.Limits {
	return chunks.Limits{Quota: s.cfg.Quota, KeepFree: freeAfterPush}
}

const pinPrefix = "bundle-"

func pinOf(manifest string) string { return pinPrefix + strings.TrimPrefix(manifest, api.DigestPrefix) }

func (s *Store) pool() string { return filepath.Join(s.cfg.Dir, "files") }

func (s *Store) treeOf(digest string) string {
	return filepath.Join(s.cfg.Dir, strings.TrimPrefix(digest, api.DigestPrefix))
}

// record returns a bundle's record. It asks the leader before it says that there is none.
func (s *Store) record(ctx context.Context, digest string) (*api.Bundle, error) {
	if _, err := chunks.ParseID(digest); err != nil {
		return nil, err
	}
	if b, ok := s.cfg.State.View().Bundle(digest); ok {
		return b, nil
	}
	v, err := s.cfg.State.ConsistentView(ctx)
	if err != nil {
		return nil, err
	}
	if b, ok := v.Bundle(digest); ok {
		return b, nil
	}
	return nil, api.Errorf(api.CodeNotFound, "find bundle %s: it was never pushed, or was removed after an hour without use", digest)
}

const retryPause = 250 * time.Millisecond

// patiently repeats f while a server is unavailable. Patience counts from the first failure.
func patiently(ctx context.Context, patience time.Duration, f func() error) error {
	err := f()
	for end := time.Now().Add(patience); api.CodeOf(err) == api.CodeUnavailable && !errors.Is(err, errClosed) && time.Now().Before(end) && within.Pause(ctx, retryPause); {
		err = f()
	}
	return err
}
