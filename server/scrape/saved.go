package scrape

import (
	"context"
	"errors"
	"maps"
	"math"
	"os"
	"slices"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/stash"
)

const (
	// A push is on disk after saveAfter.
	saveAfter = 30 * time.Second
	// A page waits saveWait for its counters to be on disk.
	saveWait = time.Second
)

func (e *Exporter) file() stash.File {
	return stash.File{Path: e.cfg.File, Format: "tenement pushed metrics 1", Durable: true}
}

// Run saves the pushed series when they have changed, until ctx ends.
func (e *Exporter) Run(ctx context.Context) {
	e.restored()
	var due <-chan time.Time
	for failing := false; ; {
		done := make(chan struct{})
		select {
		case <-e.changed:
			if due == nil {
				due = time.After(saveAfter)
			}
			continue
		case <-due:
		case done = <-e.hurry:
		case <-ctx.Done():
			return
		}
		err := e.save()
		close(done)
		if due = nil; err != nil {
			due = time.After(saveAfter)
			if !failing {
				e.cfg.Logger.Warn("pushed metrics are not saved: ten tries again", "error", err)
			}
		}
		failing = err != nil
	}
}

// Close saves the pushed series and refuses further ones. Run must have returned. A failure is only
// logged: the series are not worth a failed upgrade.
func (e *Exporter) Close() {
	e.pushes.mu.Lock()
	e.pushes.closed = true
	e.pushes.mu.Unlock()
	if err := e.save(); err != nil {
		e.cfg.Logger.Warn("pushed metrics are not saved: the last pushes are lost", "error", err)
	}
}

// awaitCounters has the counters saved before Prometheus sees them. A crash would otherwise set a
// counter back a little. Prometheus takes that for a reset, and counts the whole value again.
func (e *Exporter) awaitCounters(ctx context.Context) {
	e.pushes.mu.Lock()
	unsaved := e.pushes.counted > e.pushes.saved && !e.pushes.closed
	e.pushes.mu.Unlock()
	if !unsaved {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, saveWait)
	defer cancel()
	done := make(chan struct{})
	select {
	case e.hurry <- done:
	case <-ctx.Done():
	}
	select {
	case <-done:
	case <-ctx.Done():
	}
}

// save writes the file if there was a push since the last time. Calls must not overlap.
func (e *Exporter) save() error {
	s := &e.pushes
	s.mu.Lock()
	version := s.version
	if version == s.saved {
		s.mu.Unlock()
		return nil
	}
	s.sweep(e.cfg.Now())
	all := slices.AppendSeq(make([]pushed, 0, len(s.series)), maps.Values(s.series))
	s.mu.Unlock()
	if err := e.file().Write(func(w *stash.Writer) { writePushed(w, all) }); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.saved = version
	return nil
}

// restore reads the series of the last process. The file stays, because this process may crash.
func (e *Exporter) restore() {
	var all []pushed
	if err := e.file().Read(func(r *stash.Reader) { all = readPushed(r) }); err != nil {
		if !errors.Is(err, os.ErrNotExist) {
			e.cfg.Logger.Warn("saved pushed metrics are ignored: push them again", "error", err)
		}
		return
	}
	own, now, s := e.own(), e.cfg.Now(), &e.pushes
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range all {
		_, taken := own[p.name] // by this version of ten
		if now.Before(p.ends) && !taken && !reserved(p.name) {
			s.series[p.series] = p
			s.counts[p.tenant]++
		}
	}
}

func writePushed(w *stash.Writer, all []pushed) {
	w.Len(len(all))
	for _, p := range all {
		for _, text := range [...]string{p.name, string(p.kind), p.ref.Service, p.ref.ID, p.series, p.tenant} {
			w.Text(text)
		}
		w.Uint(math.Float64bits(p.value))
		w.Uint(uint64(p.ends.UnixMilli()))
	}
}

func readPushed(r *stash.Reader) []pushed {
	all := make([]pushed, r.Len())
	for i := range all {
		all[i] = pushed{
			family: family{r.Text(), kind(r.Text())}, ref: api.Ref{Service: r.Text(), ID: r.Text()}, series: r.Text(), tenant: r.Text(),
			value: math.Float64frombits(r.Uint()), ends: time.UnixMilli(int64(r.Uint())),
		}
	}
	return all
}
