package usage

import (
	"cmp"
	"context"
	"slices"
	"sync"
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
	// A sleeper is measured again after restFor, because people can change its files by hand.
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

// Sizes remembers how much data this node's instances have. It measures a sleeper once.
type Sizes struct {
	wanted chan chan struct{} // Run closes the channel that it receives once it has measured

	mu      sync.Mutex
	all     map[api.Ref]size
	due     map[api.Ref]bool // their data may have changed since they were measured
	changed map[api.Ref]api.Size
}

type size struct {
	used api.Size
	next time.Time // it is not measured before
}

// NewSizes returns sizes that are all unknown.
func NewSizes() *Sizes {
	return &Sizes{wanted: make(chan chan struct{}), all: map[api.Ref]size{}, due: map[api.Ref]bool{}, changed: map[api.Ref]api.Size{}}
}

// Of returns the last size of an instance's data, and whether no later change is known.
func (s *Sizes) Of(ref api.Ref) (used api.Size, current bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	known, ok := s.all[ref]
	return known.used, ok && !s.due[ref]
}

// assume notes a size that holds until the instance's data is measured.
func (s *Sizes) assume(ref api.Ref, used api.Size) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, known := s.all[ref]; !known {
		s.all[ref], s.due[ref], s.changed[ref] = size{used: used}, true, used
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
	var all time.Time
	for wait := idleRound; ; {
		done := make(chan struct{})
		select {
		case done = <-s.wanted:
		case <-time.After(wait):
		case <-ctx.Done():
			return
		}
		began, v := time.Now(), cfg.View()
		if again := began.Sub(all) > restFor; again || v.Index() != followed {
			if s.follow(v, cfg.Node, again); again {
				all = began
			}
			followed = v.Index()
		}
		if wait = idleRound; !s.round(ctx, cfg, v) {
			wait = 0
		}
		close(done)
		within.Pause(ctx, min(measureShare*time.Since(began), longestPause))
	}
}

// follow forgets the instances that have left the node. New ones become due, and with all every one.
func (s *Sizes) follow(v View, node string, all bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for ref := range s.all {
		if in, ok := v.Instance(ref); !ok || in.Node != node {
			delete(s.all, ref)
			s.changed[ref] = 0
		}
	}
	for in := range v.InstancesOn(node) {
		if _, known := s.all[in.Ref()]; all || !known {
			s.due[in.Ref()] = true
		}
	}
}

// round measures what is due. It reports false if it has run out of time.
func (s *Sizes) round(ctx context.Context, cfg SizesConfig, v View) bool {
	began := time.Now()
	for _, ref := range s.queue(cfg.Stirred(), began) {
		if ctx.Err() != nil || time.Since(began) > roundTime {
			return false
		}
		if in, ok := v.Instance(ref); ok && in.Node == cfg.Node {
			s.measure(ctx, cfg, ref)
			continue
		}
		s.mu.Lock()
		delete(s.due, ref)
		s.mu.Unlock()
	}
	return true
}

// queue returns what is to be measured now. Stirred instances come first, then the longest wait.
func (s *Sizes) queue(stirred []api.Ref, now time.Time) []api.Ref {
	s.mu.Lock()
	defer s.mu.Unlock()
	first := make(map[api.Ref]int, len(stirred))
	for _, ref := range stirred {
		s.due[ref], first[ref] = true, 1
	}
	var refs []api.Ref
	for ref := range s.due {
		if !s.all[ref].next.After(now) {
			refs = append(refs, ref)
		}
	}
	slices.SortFunc(refs, func(a, b api.Ref) int { return cmp.Or(first[b]-first[a], s.all[a].next.Compare(s.all[b].next)) })
	return refs
}

// measure keeps the last size of a directory that can't be measured, and tries it again later.
func (s *Sizes) measure(ctx context.Context, cfg SizesConfig, ref api.Ref) {
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, measureLimit)
	defer cancel()
	got, err := cfg.Measure(ctx, ref)
	s.mu.Lock()
	defer s.mu.Unlock()
	known := s.all[ref]
	known.next = began.Add(measureShare * time.Since(began))
	if err != nil {
		known.next = known.next.Add(slotTime)
	} else {
		delete(s.due, ref)
		if got.Used != known.used {
			known.used, s.changed[ref] = got.Used, got.Used
		}
	}
	s.all[ref] = known
}
