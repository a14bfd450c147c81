package traces

import (
	"math/rand/v2"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/proxy/visit"
)

// Sampling says which requests are traced.
type Sampling struct {
	Ratio float64 // of the requests for which no caller decides
	// ParentBased lets the flag of a request's traceparent decide.
	ParentBased bool
	Asked       int // requests a second that are traced for that flag
	Wakes       int // further requests a second that are traced because they wait for a wake
}

type sampler struct {
	Sampling
	asked, wakes allowance
	limited      prometheus.Counter
}

// Sample implements [visit.Tracer]. The ratio draws a random number and ignores the trace's id, which a
// stranger could choose. The first node has drawn for a request from a peer.
func (s *sampler) Sample(h http.Header, peer bool, now time.Time) bool {
	var asked bool
	if s.ParentBased {
		var decided bool
		if asked, decided = visit.Flag(h); decided && !asked {
			return false
		}
	}
	if !peer && s.Ratio > 0 && rand.Float64() < s.Ratio { //nolint:gosec // no secret
		return true
	}
	return asked && s.within(&s.asked, s.Asked, now)
}

// SampleWake implements [visit.Tracer].
func (s *sampler) SampleWake(now time.Time) bool { return s.within(&s.wakes, s.Wakes, now) }

func (s *sampler) within(a *allowance, most int, now time.Time) bool {
	if most == 0 {
		return false
	}
	ok := a.take(most, now)
	if !ok {
		s.limited.Inc()
	}
	return ok
}

// allowance counts within each second of the clock. Unlike a rate.Limiter it takes no lock.
type allowance struct {
	word atomic.Uint64 // the second in the upper half, the count in the lower
}

func (a *allowance) take(most int, now time.Time) bool {
	second := uint32(now.Unix())
	for {
		old := a.word.Load()
		next := old + 1
		// A request of the second before may come late. Any other second begins a new count.
		if counted := uint32(old >> 32); second != counted && second+1 != counted {
			next = uint64(second)<<32 | 1
		}
		if int(uint32(next)) > most {
			return false
		}
		if a.word.CompareAndSwap(old, next) {
			return true
		}
	}
}

// The bounds of remembered phases. A request asks for them as soon as its wait ends.
const (
	keptPhases = 512
	maxPhases  = 12 // for one request: a program may crash again and again while it waits
)

// starts remembers the latest phases of all starts on this node.
type starts struct {
	mu     sync.Mutex
	next   int
	recent [keptPhases]struct {
		ref api.Ref
		visit.Phase
	}
}

// NotePhase remembers a phase of a start that has just ended.
func (s *starts) NotePhase(ref api.Ref, name string, began, ended time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.recent[s.next].ref, s.recent[s.next].Phase = ref, visit.Phase{Name: name, Began: began, Ended: ended}
	s.next = (s.next + 1) % keptPhases
}

// Phases implements [visit.Tracer].
func (s *starts) Phases(ref api.Ref, after time.Time) (out []visit.Phase) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range keptPhases {
		if p := &s.recent[(s.next+i)%keptPhases]; p.ref == ref && !p.Ended.Before(after) && len(out) < maxPhases {
			out = append(out, p.Phase)
		}
	}
	return out
}
