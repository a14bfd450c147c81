package usage

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/within"
)

const (
	// Measuring takes about 1/measureShare of the time, however often clients ask. That holds for each
	// directory, and for all together while the pause between two rounds stays below longestPause.
	measureShare = 20
	longestPause = 4 * time.Second
	// A round begins no further directory after roundTime.
	roundTime = 200 * time.Millisecond
	// Without a question there is a round after idleRound.
	idleRound = time.Minute
	// The size of a sleeper holds for restFor, because people can change its files by hand.
	restFor = 6 * time.Hour
	// measureLimit bounds the measuring of one directory, the wait for its lock included.
	measureLimit = time.Minute
)

// SizesConfig is what [Sizes] reads.
type SizesConfig struct {
	Node string // its id
	View func() View
	// Stirred returns the instances whose data may have changed since the last call.
	Stirred func() []api.Ref
	Measure func(context.Context, api.Ref) (api.Storage, error)
}

// Sizes remembers how much data this node's instances have. It measures a sleeper once, and only
// when somebody wants its size. It keeps nothing for a sleeper in which a sweep finds no data.
type Sizes struct {
	wanted chan chan struct{} // Run closes the channel that it receives once it has measured
	asked  atomic.Bool        // since the last round began

	mu      sync.Mutex
	all     map[api.Ref]size
	due     map[api.Ref]bool // their data may have changed since they were measured
	changed map[api.Ref]api.Size
}

type size struct {
	used api.Size
	next time.Time // it is not measured before; zero for a size that is only assumed
}

// NewSizes returns sizes that are all unknown.
func NewSizes() *Sizes {
	return &Sizes{wanted: make(chan chan struct{}), all: map[api.Ref]size{}, due: map[api.Ref]bool{}, changed: map[api.Ref]api.Size{}}
}

// Of returns the last size of an instance's data.
func (s *Sizes) Of(ref api.Ref) api.Size {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.all[ref].used
}

// Want returns the last size of an instance's data, and whether it still holds. If it does not, the
// instance becomes due.
func (s *Sizes) Want(ref api.Ref) (used api.Size, current bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	known := s.all[ref]
	if time.Since(known.next) > restFor {
		s.due[ref] = true
	}
	return known.used, !s.due[ref]
}

// assume notes a size that holds until the instance's data is measured.
func (s *Sizes) assume(ref api.Ref, used api.Size) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, known := s.all[ref]; !known {
		s.all[ref], s.changed[ref] = size{used: used}, used
	}
}

func (s *Sizes) takeChanged() map[api.Ref]api.Size {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := s.changed
	s.changed = map[api.Ref]api.Size{}
	return out
}

// Refresh asks for new sizes and waits briefly. It returns at once if it is too early to measure again.
func (s *Sizes) Refresh(ctx context.Context, wait time.Duration) {
	s.asked.Store(true)
	done := make(chan struct{})
	select {
	case s.wanted <- done:
	default:
		return
	}
	select {
	case <-done:
	case <-time.After(wait):
	case <-ctx.Done():
	}
}

// Run measures until ctx ends.
func (s *Sizes) Run(ctx context.Context, cfg SizesConfig) {
	var followed uint64
	var sw sweep
	for wait := idleRound; ; {
		done := make(chan struct{})
		select {
		case done = <-s.wanted:
		case <-time.After(wait):
		case <-ctx.Done():
			return
		}
		began, v := time.Now(), cfg.View()
		if v.Index() != followed {
			s.forget(v, cfg.Node)
			followed = v.Index()
		}
		sw.follow(v, cfg.Node, s.asked.Swap(false))
		if wait = idleRound; !s.round(ctx, cfg, v, &sw) {
			wait = 0
		}
		close(done)
		within.Pause(ctx, min(measureShare*time.Since(began), longestPause))
	}
}

// sweep takes a question to all instances of the node. For restFor after that it adds the new ones.
type sweep struct {
	began time.Time
	seen  View      // its instances were measured or are left; nil after restFor
	left  []api.Ref // to be measured
}

func (sw *sweep) follow(v View, node string, asked bool) {
	if time.Since(sw.began) > restFor {
		if sw.seen = nil; !asked {
			return
		}
		sw.began, sw.left = time.Now(), nil
	} else if v.Index() == sw.seen.Index() {
		return
	}
	for in := range v.InstancesOn(node) {
		if sw.seen == nil || !isOn(sw.seen, in.Ref(), node) {
			sw.left = append(sw.left, in.Ref())
		}
	}
	sw.seen = v
}

func isOn(v View, ref api.Ref, node string) bool {
	in, ok := v.Instance(ref)
	return ok && in.Node == node
}

// forget drops the instances that have left the node.
func (s *Sizes) forget(v View, node string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for ref := range s.all {
		if !isOn(v, ref, node) {
			delete(s.all, ref)
			s.changed[ref] = 0
		}
	}
}

// round measures what is due, and then goes on with the sweep. It reports false if it has run out of time.
func (s *Sizes) round(ctx context.Context, cfg SizesConfig, v View, sw *sweep) bool {
	due := s.queue(cfg.Stirred(), time.Now())
	began := time.Now()
	over := func() bool { return ctx.Err() != nil || time.Since(began) > roundTime }
	for _, d := range due {
		if over() {
			return false
		}
		if isOn(v, d.ref, cfg.Node) {
			s.measure(ctx, cfg, d.ref)
			continue
		}
		s.mu.Lock()
		delete(s.due, d.ref)
		s.mu.Unlock()
	}
	for ; len(sw.left) > 0; sw.left = sw.left[1:] {
		if over() {
			return false
		}
		if ref := sw.left[0]; isOn(v, ref, cfg.Node) && !s.justMeasured(ref, began) {
			s.measure(ctx, cfg, ref)
		}
	}
	sw.left = nil
	return true
}

// justMeasured reports whether an instance has had its turn in the round that began then, or has to wait.
func (s *Sizes) justMeasured(ref api.Ref, began time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.all[ref].next.Before(began)
}

// turn is the place of an instance in the queue.
type turn struct {
	ref     api.Ref
	stirred int // 1 or 0
	next    time.Time
}

// queue returns what is to be measured now. Stirred instances come first, then the longest wait.
func (s *Sizes) queue(stirred []api.Ref, now time.Time) (turns []turn) {
	s.mu.Lock()
	first := make(map[api.Ref]int, len(stirred))
	for _, ref := range stirred {
		s.due[ref], first[ref] = true, 1
	}
	for ref := range s.due {
		if next := s.all[ref].next; !next.After(now) {
			turns = append(turns, turn{ref, first[ref], next})
		}
	}
	s.mu.Unlock()
	slices.SortFunc(turns, func(a, b turn) int { return cmp.Or(b.stirred-a.stirred, a.next.Compare(b.next)) })
	return turns
}

// measure keeps the last size of a directory that can't be measured, and tries it again later.
func (s *Sizes) measure(ctx context.Context, cfg SizesConfig, ref api.Ref) {
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, measureLimit)
	defer cancel()
	got, err := cfg.Measure(ctx, ref)
	s.mu.Lock()
	defer s.mu.Unlock()
	known, had := s.all[ref]
	if err == nil && got.Used == 0 && !had && !s.due[ref] {
		return
	}
	known.next = began.Add(measureShare * time.Since(began))
	if err != nil {
		known.next, s.due[ref] = known.next.Add(slotTime), true
	} else {
		delete(s.due, ref)
		if got.Used != known.used {
			known.used, s.changed[ref] = got.Used, got.Used
		}
	}
	s.all[ref] = known
}
