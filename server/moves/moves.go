// Package moves copies an instance's data to its next node while its program runs. The fetch after the
// stop then needs only the changes. A copy ahead lives in memory and in a scratch directory, and losing
// it costs only time. DESIGN.md gives the reasons.
package moves

import (
	"context"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/replica"
	"github.com/tenement-fleet/tenement/server/peering"
)

const (
	// small is the size of data that are not worth another round.
	small = 8 * api.MiB
	// maxRounds ends the copy ahead of a program that writes faster than the network carries.
	maxRounds = 4
	// sendsAtOnce bounds the copies ahead that read this node's disk.
	sendsAtOnce = 2
	// copyRate bounds the bytes a second of all copies ahead on a node. Nothing bounds what follows the stop.
	copyRate = 100 << 20
	// keepBase is how long the sender remembers a round. The receiver has to write it to its disk meanwhile.
	keepBase = time.Hour
	// keepUnused is how long a copy waits for its move.
	keepUnused = 2 * time.Minute
	// keepSpool delays the removal of a used spool, which would slow down the program's start.
	keepSpool = 5 * time.Second
	// endWait bounds one request's wait for the end of the program.
	endWait = 5 * time.Second
)

// Storage has this node's data directories.
type Storage interface {
	ReadData(ctx context.Context, ref api.Ref, f func(context.Context, *os.Root) error) error
	PrepareAs(ctx context.Context, name string, svc *api.Service) error
	Rename(from, to string) error
	Remove(name string) error
}

// Config is what a Copier is made of. Every field is required.
type Config struct {
	DataDir string
	Storage Storage
	// MaySend returns nil if a node may have an instance's data. CodeConflict means not yet.
	MaySend func(q peering.ChangesQuery, to string) error
	// Sent hears that another node was sent all of an instance's data.
	Sent func(api.Ref)
	// Fetch is [peering.Client.FetchChanges].
	Fetch func(ctx context.Context, node string, q peering.ChangesQuery) (io.ReadCloser, error)
	// Room fails when the disk is nearly full.
	Room   func() error
	Logger *slog.Logger
}

// Copier is both ends of the copies ahead on one node.
type Copier struct {
	cfg    Config
	sends  chan struct{}
	limit  *replica.Limit
	bases  shelf[*replica.Picture]
	copies shelf[*copyAhead]
	used   shelf[*copyAhead]
}

// scratchPrefix starts the name of each copy, relative to DataDir.
const scratchPrefix = ".ten/ahead-"

// New returns a Copier, and removes the copies of an earlier ten.
func New(cfg Config) *Copier {
	c := &Copier{cfg: cfg, sends: make(chan struct{}, sendsAtOnce), limit: replica.NewLimit(copyRate)}
	c.bases.drop, c.copies.drop, c.used.drop = func(*replica.Picture) {}, c.discard, c.discard
	left, _ := fs.Glob(os.DirFS(cfg.DataDir), scratchPrefix+"*") // the pattern is well-formed
	for _, name := range left {
		c.remove(name)
	}
	return c
}

// Close removes the copies that wait for their move.
func (c *Copier) Close() error {
	c.bases.close()
	c.copies.close()
	c.used.close()
	return nil
}

// limitOf returns no limit for the round that requests wait for.
func (c *Copier) limitOf(q peering.ChangesQuery) *replica.Limit {
	if q.Final {
		return nil
	}
	return c.limit
}

// key names a copy by its instance and the node at the other end.
type key struct {
	ref  api.Ref
	peer string
}

// shelf keeps values for a while. Whoever takes a value owns it; the others are dropped.
type shelf[T any] struct {
	drop func(T)

	mu      sync.Mutex
	all     map[key]*shelved[T]
	closed  bool
	pending sync.WaitGroup
}

type shelved[T any] struct {
	value T
	timer *time.Timer
}

// expire drops the value now, unless that has begun.
func (one *shelved[T]) expire() {
	if one != nil && one.timer.Stop() {
		one.timer.Reset(0)
	}
}

func (s *shelf[T]) put(k key, value T, d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		s.drop(value)
		return
	}
	if s.all == nil {
		s.all = map[key]*shelved[T]{}
	}
	s.all[k].expire()
	one := &shelved[T]{value: value}
	s.pending.Add(1)
	s.all[k], one.timer = one, time.AfterFunc(d, func() {
		defer s.pending.Done()
		s.drop(value)
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.all[k] == one {
			delete(s.all, k)
		}
	})
}

func (s *shelf[T]) take(k key) (none T) {
	s.mu.Lock()
	defer s.mu.Unlock()
	one := s.all[k]
	if one == nil || !one.timer.Stop() {
		return none
	}
	delete(s.all, k)
	s.pending.Done()
	return one.value
}

func (s *shelf[T]) close() {
	s.mu.Lock()
	s.closed = true
	for _, one := range s.all {
		one.expire()
	}
	s.mu.Unlock()
	s.pending.Wait()
}
