package usage

import (
	"errors"
	"fmt"
	"math"
	"os"
	"time"
	"unique"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/stash"
	"github.com/tenement-fleet/tenement/proxy/route"
)

// saved is what a meter has left to the next one.
type saved struct {
	at        time.Time
	traffic   window
	revisions map[revision]window
	rows      []savedRow

	nodes, services, instances []step
}

type savedRow struct {
	ref      api.Ref
	lastUsed time.Time
	disk     api.Size
	traffic  window
}

func (m *Meter) file() stash.File { return stash.File{Path: m.cfg.File, Format: "tenement usage 1"} }

// Save takes a last sample and writes the file for the next meter. A failure is only logged: the
// figures are not worth a failed upgrade.
func (m *Meter) Save() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.sampled.IsZero() { // the last meter's file is still there
		return
	}
	m.sample()
	if err := m.file().Write(m.write); err != nil {
		m.cfg.Logger.Warn("usage figures are not saved: they begin anew at the next start", "error", err)
	}
}

// restore takes over the last meter's figures. It removes the file, because that would be out of date
// after a crash. m.mu is held.
func (m *Meter) restore() {
	var s saved
	err := m.file().Read(s.read)
	if errors.Is(err, os.ErrNotExist) {
		return
	}
	_ = os.Remove(m.cfg.File) // Save replaces a file that stays
	if age := m.cfg.Now().Sub(s.at); err == nil && (age > steps*stepTime || age < -stepTime) {
		err = fmt.Errorf("they are of %s, which is not within the last six hours", s.at.Format(time.RFC3339))
	}
	if err != nil {
		m.cfg.Logger.Warn("saved usage figures are ignored: they begin anew", "error", err)
		return
	}
	m.traffic, m.revisions = s.traffic, s.revisions
	m.nodes.resume(s.nodes)
	m.services.resume(s.services)
	m.instances.resume(s.instances)
	for _, r := range s.rows {
		m.change(r.ref, func(u *api.InstanceUsage) { u.LastUsed = r.lastUsed })
		if len(r.traffic) > 0 {
			m.windows[r.ref] = r.traffic
		}
		if r.disk > 0 {
			m.cfg.Sizes.assume(r.ref, r.disk)
		}
	}
}

// resume makes an empty history go on in the last of these steps.
func (h *history) resume(past []step) {
	h.steps, h.index = past, map[api.Ref]int{}
	if len(past) > 0 {
		for i, e := range past[len(past)-1].entries {
			h.index[e.ref.Value()] = i
		}
	}
}

func (m *Meter) write(w *stash.Writer) {
	w.Uint(uint64(m.sampled.Unix()))
	writeWindow(w, m.traffic)
	w.Len(len(m.revisions))
	for key, traffic := range m.revisions {
		w.Text(key.service)
		w.Uint(key.number)
		writeWindow(w, traffic)
	}
	w.Len(len(m.rows))
	for ref, r := range m.rows {
		w.Text(ref.Service)
		w.Text(ref.ID)
		w.Uint(uint64(r.LastUsed.Unix()))
		w.Uint(uint64(r.Disk))
		writeWindow(w, m.windows[ref])
	}
	for _, h := range []*history{&m.nodes, &m.services, &m.instances} {
		writeSteps(w, h.steps)
	}
}

func (s *saved) read(r *stash.Reader) {
	s.at, s.traffic, s.revisions = readTime(r), readWindow(r), map[revision]window{}
	for range r.Len() {
		key := revision{r.Text(), r.Uint()}
		s.revisions[key] = readWindow(r)
	}
	s.rows = make([]savedRow, r.Len())
	for i := range s.rows {
		s.rows[i] = savedRow{api.Ref{Service: r.Text(), ID: r.Text()}, readTime(r), api.Size(r.Uint()), readWindow(r)}
	}
	s.nodes, s.services, s.instances = readSteps(r), readSteps(r), readSteps(r)
}

func readTime(r *stash.Reader) time.Time { return time.Unix(int64(r.Uint()), 0).UTC() }

func writeWindow(w *stash.Writer, slots window) {
	w.Len(len(slots))
	for _, s := range slots {
		w.Uint(uint64(s.begin))
		w.Uint(s.Requests)
		w.Uint(s.Errors)
	}
}

func readWindow(r *stash.Reader) window {
	slots := make(window, r.Len())
	for i := range slots {
		slots[i] = slot{int64(r.Uint()), api.Traffic{Requests: r.Uint(), Errors: r.Uint()}}
	}
	return slots
}

// writeSteps numbers the names. A name follows its number only the first time.
func writeSteps(w *stash.Writer, past []step) {
	numbers := map[unique.Handle[api.Ref]]int{}
	w.Len(len(past))
	for _, s := range past {
		w.Uint(uint64(s.begin))
		w.Uint(uint64(s.covered))
		w.Len(len(s.entries))
		for i := range s.entries {
			e := &s.entries[i]
			if n, known := numbers[e.ref]; known {
				w.Uint(uint64(n))
			} else {
				n = len(numbers)
				numbers[e.ref] = n
				w.Uint(uint64(n))
				w.Text(e.ref.Value().Service)
				w.Text(e.ref.Value().ID)
			}
			writeFigures(w, &e.Figures)
		}
	}
}

func readSteps(r *stash.Reader) []step {
	var refs []unique.Handle[api.Ref]
	past := make([]step, r.Len())
	for i := range past {
		past[i] = step{int64(r.Uint()), time.Duration(r.Uint()), make([]entry, r.Len())}
		for j := range past[i].entries {
			n := r.Uint()
			if n == uint64(len(refs)) {
				refs = append(refs, unique.Make(api.Ref{Service: r.Text(), ID: r.Text()}))
			} else if n > uint64(len(refs)) {
				r.Fail()
				return nil
			}
			past[i].entries[j] = entry{refs[n], readFigures(r)}
		}
	}
	return past
}

func writeFigures(w *stash.Writer, f *Figures) {
	for _, n := range [...]uint32{f.Answers, f.StandIns, f.Errors, f.Wakes} {
		w.Uint(uint64(n))
	}
	w.Uint(uint64(f.Took))
	w.Uint(math.Float64bits(f.CPU))
	w.Uint(uint64(f.Memory))
	if f.Latencies == nil {
		w.Len(0)
		return
	}
	w.Len(len(f.Latencies))
	for _, n := range f.Latencies {
		w.Uint(uint64(n))
	}
}

func readFigures(r *stash.Reader) (f Figures) {
	f.Answers, f.StandIns, f.Errors, f.Wakes = uint32(r.Uint()), uint32(r.Uint()), uint32(r.Uint()), uint32(r.Uint())
	f.Took, f.CPU, f.Memory = time.Duration(r.Uint()), math.Float64frombits(r.Uint()), api.Size(r.Uint())
	switch r.Len() {
	case 0:
	case len(f.Latencies):
		f.Latencies = new(route.Latencies)
		for i := range f.Latencies {
			f.Latencies[i] = uint32(r.Uint())
		}
	default:
		r.Fail()
	}
	return f
}
