package route

import (
	"math"
	"math/bits"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// Latencies counts times to the first byte. Each doubling of the time has two buckets.
type Latencies [44]uint32

// latencyShift makes the unit of the buckets 32.768 µs. The last bucket begins at 103 s.
const latencyShift = 15

func bucketOf(took time.Duration) int {
	n := uint64(max(0, took)) >> latencyShift
	if n < 2 {
		return int(n)
	}
	size := bits.Len64(n)
	return min(2*(size-1)+int(n>>(size-2)&1), len(Latencies{})-1)
}

func bucketBegin(i int) time.Duration {
	if i < 2 {
		return time.Duration(i) << latencyShift
	}
	return time.Duration(2+i%2) << (i/2 - 1) << latencyShift
}

// Add adds the counts of o.
func (l *Latencies) Add(o *Latencies) {
	for i, n := range o {
		l[i] += n
	}
}

// Quantile estimates the time within which the share q of the answers began; 0 without answers.
func (l *Latencies) Quantile(q float64) time.Duration {
	var total float64
	for _, n := range l {
		total += float64(n)
	}
	rank := math.Ceil(q * total)
	for i, n := range l {
		if n > 0 && rank <= float64(n) {
			return bucketBegin(i) + time.Duration(float64(bucketBegin(i+1)-bucketBegin(i))*(rank-0.5)/float64(n))
		}
		rank -= float64(n)
	}
	return 0
}

// Counts are the requests that were answered on this node: by a program, or with a 5xx in its place.
// An answer from another node counts there, so each request counts once in the cluster.
type Counts struct {
	Answers  uint32 // of programs
	StandIns uint32 // in a program's place
	Errors   uint32 // 5xx of both kinds
	Wakes    uint32
	Took     time.Duration // sums the times to the first byte of Answers
}

// Add adds the counts of o.
func (c *Counts) Add(o Counts) {
	*c = Counts{c.Answers + o.Answers, c.StandIns + o.StandIns, c.Errors + o.Errors, c.Wakes + o.Wakes, c.Took + o.Took}
}

// Traffic returns the requests and the errors among them.
func (c Counts) Traffic() api.Traffic {
	return api.Traffic{Requests: uint64(c.Answers) + uint64(c.StandIns), Errors: uint64(c.Errors)}
}

// targetCounts completes what [Target.CountServed] counts.
type targetCounts struct {
	standIns, failed, wakes atomic.Uint32
	// Only Take uses these: the sums of CountServed that it has returned.
	takenServed uint32
	takenTook   int64
}

// revisionCounts counts requests for one revision of a service. A [tally] counts attempts instead, and
// only those that reach a program.
type revisionCounts struct {
	revision         uint64
	standIns, failed atomic.Uint32
	took             atomic.Int64
	latencies        [len(Latencies{})]atomic.Uint32
}

// countsOf returns the counts of a revision. It allocates for the first request of each.
func (s *Service) countsOf(revision uint64) *revisionCounts {
	for {
		var known []*revisionCounts
		old := s.counts.Load()
		if old != nil {
			known = *old
		}
		for _, c := range known {
			if c.revision == revision {
				return c
			}
		}
		next := append([]*revisionCounts{{revision: revision}}, known[:min(len(known), mostTallies-1)]...)
		if s.counts.CompareAndSwap(old, &next) {
			return next[0]
		}
	}
}

// promoted returns the revision that instances run for which the leader names no other.
func (s *Service) promoted() uint64 {
	switch spec := s.Spec(); {
	case spec == nil:
		return 0
	case spec.Rollout != nil:
		return spec.Rollout.Promoted
	default:
		return spec.Program()
	}
}

// revision returns the revision of the program behind b. Without one it is the revision that the
// instance is to run.
func (t *Target) revision(b *Backend) uint64 {
	if b != nil {
		if counts := b.tally.Load(); counts != nil {
			return counts.revision
		}
	}
	if inst := t.instance.Load(); inst != nil && inst.ServiceRevision != 0 {
		return inst.ServiceRevision
	}
	return t.service.promoted()
}

// CountAnswer counts the answer of the instance's program behind b, on this node. It includes
// [Target.CountServed] and [Backend.Count].
func (t *Target) CountAnswer(b *Backend, status int, took time.Duration) {
	failed := status >= http.StatusInternalServerError
	t.CountServed(took)
	b.Count(failed)
	c := t.service.countsOf(t.revision(b))
	c.took.Add(int64(took))
	c.latencies[bucketOf(took)].Add(1)
	if failed {
		t.counts.failed.Add(1)
		c.failed.Add(1)
	}
}

// CountStandIn counts a 5xx that the proxy gives in a program's place. The service, the instance and
// its backend are nil if the request has not come that far.
func (r *Router) CountStandIn(s *Service, t *Target, b *Backend) {
	switch {
	case t != nil:
		t.counts.standIns.Add(1)
		t.service.countsOf(t.revision(b)).standIns.Add(1)
	case s != nil:
		s.countsOf(s.promoted()).standIns.Add(1)
	default:
		r.standIns.Add(1)
	}
}

// CountWake counts a wake of an instance on this node.
func (r *Router) CountWake(ref api.Ref) {
	if t, ok := r.find(ref); ok {
		t.counts.wakes.Add(1)
		t.service.wakes.Add(1)
	}
}

// Taken is what was counted between two calls of [Router.Take]. It leaves out zeros.
type Taken struct {
	Instances map[api.Ref]Counts
	Revisions []RevisionCounts // without wakes
	StandIns  uint32           // of routes that lead to no service
}

// RevisionCounts are the counts of a service's revision.
type RevisionCounts struct {
	Service  string
	Revision uint64
	Counts
	Latencies Latencies
}

// Take returns what was counted since the last call. Calls must not overlap. It looks only at the
// instances of services that had requests.
func (r *Router) Take() Taken {
	out := Taken{Instances: map[api.Ref]Counts{}, StandIns: r.standIns.Swap(0)}
	for s := range r.services.Load().all() {
		before := len(out.Revisions)
		if all := s.counts.Load(); all != nil {
			for _, c := range *all {
				if got := c.take(s.name); got.Counts != (Counts{}) {
					out.Revisions = append(out.Revisions, got)
				}
			}
		}
		// Requests count for their instance first, so the service's counts reveal every change.
		if s.wakes.Swap(0) == 0 && len(out.Revisions) == before {
			continue
		}
		for t := range s.instances.Load().all() {
			if got := t.take(); got != (Counts{}) {
				out.Instances[t.Ref()] = got
			}
		}
	}
	return out
}

func (c *revisionCounts) take(service string) RevisionCounts {
	out := RevisionCounts{Service: service, Revision: c.revision}
	out.StandIns = c.standIns.Swap(0)
	out.Errors = out.StandIns + c.failed.Swap(0)
	for i := range c.latencies {
		out.Latencies[i] = c.latencies[i].Swap(0)
		out.Answers += out.Latencies[i]
	}
	out.Took = time.Duration(c.took.Swap(0))
	return out
}

func (t *Target) take() Counts {
	c := &t.counts
	out := Counts{StandIns: c.standIns.Swap(0), Wakes: c.wakes.Swap(0)}
	out.Errors = out.StandIns + c.failed.Swap(0)
	served, took := uint32(t.served.Load()), t.took.Load()
	out.Answers, out.Took = served-c.takenServed, time.Duration(took-c.takenTook)
	c.takenServed, c.takenTook = served, took
	return out
}
