package usage

import (
	"cmp"
	"math"
	"slices"
	"time"
	"unique"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/proxy/route"
)

const (
	stepTime = time.Minute
	steps    = 6 * 60
	// A history with more entries than these loses its oldest steps. An instance's entry takes 56
	// bytes, a service's with requests 232.
	instanceEntries = 150_000
	serviceEntries  = 36_000
)

// Figures are what something has used in one step. Those of several things or nodes can be added.
type Figures struct {
	route.Counts
	CPU       float64          `json:",omitempty"` // seconds; in a [Past] busy processors
	Memory    api.Size         `json:",omitempty"` // the highest sample
	Latencies *route.Latencies `json:",omitempty"` // nil for instances
}

// add adds the figures of another thing in the same step.
func (f *Figures) add(o Figures) {
	f.Add(o.Counts)
	f.CPU, f.Memory = f.CPU+o.CPU, f.Memory+o.Memory
	if o.Latencies != nil {
		if f.Latencies == nil {
			f.Latencies = new(route.Latencies)
		}
		f.Latencies.Add(o.Latencies)
	}
}

// sampled is the figures of one sample, by what they are about. A service has no id, the node no name.
type sampled map[api.Ref]*Figures

func (s sampled) of(ref api.Ref) *Figures {
	if s[ref] == nil {
		s[ref] = new(Figures)
	}
	return s[ref]
}

type entry struct {
	ref unique.Handle[api.Ref]
	Figures
}

// step has an entry for each thing that was awake or had requests in it.
type step struct {
	begin   int64 // Unix time
	covered time.Duration
	entries []entry
}

// history holds the last steps of one kind of thing, oldest first.
type history struct {
	most  int // entries
	steps []step
	index map[api.Ref]int // of the last step's entries
}

// add adds a sample, which covers the time elapsed from at.
func (h *history) add(at time.Time, elapsed time.Duration, s sampled) {
	if begin := at.Truncate(stepTime).Unix(); len(h.steps) == 0 || h.steps[len(h.steps)-1].begin < begin {
		h.open(begin)
	}
	last := &h.steps[len(h.steps)-1]
	last.covered += elapsed
	for ref, f := range s {
		i, ok := h.index[ref]
		if !ok {
			i = len(last.entries)
			h.index[ref], last.entries = i, append(last.entries, entry{ref: unique.Make(ref)})
		}
		e := &last.entries[i]
		memory := max(e.Memory, f.Memory)
		e.add(*f)
		e.Memory = memory
	}
}

// open begins a step, and drops the steps that are too old or too many.
func (h *history) open(begin int64) {
	if n := len(h.steps); n > 0 {
		h.steps[n-1].entries = slices.Clone(h.steps[n-1].entries) // frees the room to grow
	}
	keep, entries := len(h.steps), 0
	for ; keep > 0; keep-- {
		s := h.steps[keep-1]
		if entries += len(s.entries); entries > h.most || s.begin <= begin-int64((steps*stepTime).Seconds()) {
			break
		}
	}
	h.steps, h.index = append(slices.Delete(h.steps, 0, keep), step{begin: begin}), map[api.Ref]int{}
}

// Past is a node's part of a series.
type Past struct {
	Begin int64             `json:"begin"` // of the oldest step that the node knows, in Unix time; 0 for none
	Steps map[int64]Figures `json:"steps"` // by beginning, without the empty ones
}

// read adds up the things with a service and an id; "" is any.
func (h *history) read(service, id string) Past {
	out := Past{Steps: map[int64]Figures{}}
	for _, s := range h.steps {
		out.Begin = cmp.Or(out.Begin, s.begin)
		var f Figures
		for i := range s.entries {
			if ref := s.entries[i].ref.Value(); (id == "" || ref.ID == id) && (service == "" || ref.Service == service) {
				f.add(s.entries[i].Figures)
			}
		}
		if f != (Figures{}) {
			f.CPU /= max(s.covered, time.Second).Seconds()
			out.Steps[s.begin] = f
		}
	}
	return out
}

// merge makes a series of the nodes' parts. It has every step from the oldest that a node knows.
func merge(parts []Past, now time.Time) api.Series {
	last := now.Truncate(stepTime).UTC()
	first := last
	for _, p := range parts {
		if begin := time.Unix(p.Begin, 0).UTC(); p.Begin != 0 && begin.Before(first) {
			first = begin
		}
	}
	count := min(steps, int(last.Sub(first)/stepTime)+1)
	out := api.Series{Step: api.Duration(stepTime), Points: make([]api.Point, count)}
	for i := range out.Points {
		at := last.Add(-time.Duration(count-1-i) * stepTime)
		var f Figures
		for _, p := range parts {
			f.add(p.Steps[at.Unix()])
		}
		out.Points[i] = f.point(at)
	}
	return out
}

func (f *Figures) point(at time.Time) api.Point {
	t := f.Traffic()
	p := api.Point{At: at, Requests: t.Requests, Errors: t.Errors, Wakes: uint64(f.Wakes), CPU: math.Round(f.CPU*1000) / 1000, Memory: f.Memory}
	if f.Answers == 0 {
		return p
	}
	mean := f.Took / time.Duration(f.Answers)
	p.Latency = mean.Round(time.Microsecond).Seconds()
	if f.Latencies != nil {
		// The buckets are coarse, but the sum is exact. The slowest answers can't have taken more than
		// all together, and the figure for slow answers is never below the mean.
		most := f.Took / time.Duration(f.Answers/100+1)
		p.Slow = max(mean, min(most, f.Latencies.Quantile(0.99))).Round(time.Microsecond).Seconds()
	}
	return p
}
