// Package history keeps what has happened in the cluster, and why, on each server's disk. DESIGN.md
// says where the records come from.
package history

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/within"
)

// Entry is a record as servers keep and exchange it.
type Entry struct {
	api.Record
	// Key is the same in all servers' copies of a record. It is empty if only one server makes it.
	Key string `json:"key,omitempty"`
	// From is the name of the server that an instance has left.
	From string `json:"from,omitempty"`
}

// class says on which shelf an entry is kept. Entries push out only those of their own class.
type class int

const (
	decision class = iota // what people and the leader have decided
	failure               // programs that ended by themselves
	routine               // what visitors cause at any rate: wakes, sleeps, new instances
	classes  = iota
)

const (
	// gatherFor is how long entries wait for others to share a write.
	gatherFor = 200 * time.Millisecond
	// tendEvery is the time between two looks for old files, and two tries of a disk that has failed.
	tendEvery = time.Minute
	// maxWaiting bounds the entries of a class that are not on disk yet.
	maxWaiting = 20_000
	// failuresAnHour is how many failures of one instance are kept as such. The rest are routine.
	failuresAnHour = 12
	maxText        = 2000 // bytes
	positionFile   = "position"
)

// Config configures [Open]. All fields are required.
type Config struct {
	Dir     string
	MaxAge  time.Duration
	MaxSize api.Size
	Logger  *slog.Logger
	Now     func() time.Time
}

// position is the last command whose entries are kept. The time tells a replay from a log that has
// begun anew.
type position struct {
	Index uint64    `json:"index"`
	Time  time.Time `json:"time"`
}

// Store holds one server's records. Its methods may be called from any goroutine.
type Store struct {
	cfg  Config
	kick chan struct{} // capacity 1: entries wait
	stop context.CancelFunc
	wg   sync.WaitGroup

	mu       sync.Mutex // never held while the disk is used
	waiting  [classes][]Entry
	dropped  [classes]int
	seen     position
	failures map[api.Ref]int // since counted
	counted  time.Time

	disk    sync.Mutex // guards the rest
	shelves [classes]*shelf
	saved   position
	failing bool
}

// Open opens the records in a directory. A disk that fails is logged, and tried again later: no
// server may stay down for its history.
func Open(cfg Config) *Store {
	s := &Store{cfg: cfg, kick: make(chan struct{}, 1), failures: map[api.Ref]int{}}
	size := int64(cfg.MaxSize)
	s.shelves = [classes]*shelf{
		decision: openShelf(cfg.Dir, "decisions", size/2),
		failure:  openShelf(cfg.Dir, "failures", size/4),
		routine:  openShelf(cfg.Dir, "routine", size/4),
	}
	if b, err := os.ReadFile(filepath.Join(cfg.Dir, positionFile)); err == nil && json.Unmarshal(b, &s.saved) == nil {
		s.seen = s.saved
	}
	var ctx context.Context
	ctx, s.stop = context.WithCancel(context.Background())
	s.wg.Go(func() { s.run(ctx) })
	return s
}

// Close writes what still waits.
func (s *Store) Close() {
	s.stop()
	s.wg.Wait()
	s.flush()
}

// Add keeps a record that no command of the cluster tells of. It never waits for the disk.
func (s *Store) Add(e Entry) {
	e.Actor, e.Text = plain(e.Actor), plain(e.Text)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.add(s.classOf(&e.Record), e)
}

// classOf is called with s.mu held.
func (s *Store) classOf(r *api.Record) class {
	switch r.Kind {
	case "started", "woken", "asleep", "stopped":
		if r.ID != "" && r.Actor == "" {
			return routine
		}
	case "crashed", "exited", "unhealthy", "failed", "fenced":
		if r.At.Sub(s.counted).Abs() > time.Hour {
			s.failures, s.counted = map[api.Ref]int{}, r.At
		}
		ref := api.Ref{Service: r.Service, ID: r.ID}
		if s.failures[ref]++; s.failures[ref] > failuresAnHour {
			return routine
		}
		return failure
	}
	return decision
}

// add is called with s.mu held.
func (s *Store) add(c class, e Entry) {
	if len(s.waiting[c]) >= maxWaiting {
		s.dropped[c]++
		return
	}
	e.At = e.At.UTC()
	s.waiting[c] = append(s.waiting[c], e)
	select {
	case s.kick <- struct{}{}:
	default:
	}
}

// plain returns text as one short line that a terminal shows as it is.
func plain(text string) string {
	if len(text) > maxText {
		text = strings.ToValidUTF8(text[:maxText], "") + "…"
	}
	return strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, text)
}

func (s *Store) run(ctx context.Context) {
	tend := time.NewTicker(tendEvery)
	defer tend.Stop()
	for {
		select {
		case <-s.kick:
			within.Pause(ctx, gatherFor)
		case <-tend.C:
		case <-ctx.Done():
			return
		}
		s.flush()
	}
}

// flush writes the entries that wait, and removes what is beyond the bounds. Entries that the disk
// refuses go on waiting.
func (s *Store) flush() {
	s.disk.Lock()
	defer s.disk.Unlock()
	now := s.cfg.Now()
	s.mu.Lock()
	waiting, seen := s.waiting, s.seen // others only append
	s.mu.Unlock()
	var failed error
	for c, sh := range s.shelves {
		n, err := sh.write(waiting[c], now)
		failed = cmp.Or(failed, err)
		s.written(class(c), n, now)
		sh.prune(now.Add(-s.cfg.MaxAge))
	}
	if failed == nil && seen != s.saved {
		failed = s.savePosition(seen)
	}
	if failed != nil && !s.failing {
		s.cfg.Logger.Warn("the history can't be written: records wait in memory, as far as they fit", "error", failed)
	}
	s.failing = failed != nil
}

// written forgets the first n entries of a class that waited. It records a gap once there is room.
func (s *Store) written(c class, n int, now time.Time) {
	if n == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting[c] = append([]Entry(nil), s.waiting[c][n:]...)
	if lost := s.dropped[c]; lost > 0 {
		s.dropped[c] = 0
		text := fmt.Sprintf("a server could not keep %d records (%s): its disk was full or too slow", lost, s.shelves[c].name)
		s.add(c, Entry{Record: api.Record{At: now, Kind: "gap", Text: text}})
	}
}

// savePosition needs no sync. With an old or torn position a replay writes entries again, and
// [Merge] drops those.
func (s *Store) savePosition(p position) error {
	b, err := json.Marshal(p)
	if err == nil {
		err = os.WriteFile(filepath.Join(s.cfg.Dir, positionFile), b, 0o600)
	}
	if err == nil {
		s.saved = p
	}
	return err
}
