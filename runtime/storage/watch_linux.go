package storage

import (
	"context"
	"errors"
	"maps"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tenement-fleet/tenement/api"
)

const (
	// Within watchEvery a changed quota reaches a running instance, and a warning is given.
	watchEvery = 15 * time.Second
	// Looking may take 1/watchShare of a processor.
	watchShare = 20
	// busyWait is how long a look waits for whoever works on a directory.
	busyWait = 100 * time.Millisecond
)

// measure is what an instance with a quota has used of it.
type measure struct {
	ref         api.Ref
	used, quota api.Size
	soft        bool     // it may use more
	waiting     api.Size // a greater quota, which its image gets at the next start
}

// fullness is how much of its quota an instance has used. Each step up is a warning.
type fullness uint8

const (
	fine fullness = iota
	nearlyFull
	full
)

func (m measure) fullness() fullness {
	switch {
	case m.used >= m.quota/100*99: // the rest is too small for most that is written
		return full
	case m.used >= m.quota/100*80:
		return nearlyFull
	default:
		return fine
	}
}

// measured is what was measured last, as metrics.
type measured struct {
	last atomic.Pointer[map[api.Ref]measure]
}

// Full returns the quota of an instance that had used all of it when it was last looked at, and can
// store nothing more; 0 for any other.
func (s *Store) Full(ref api.Ref) api.Size {
	if all := s.measured.last.Load(); all != nil {
		if m, ok := (*all)[ref]; ok && !m.soft && m.fullness() == full {
			return m.quota
		}
	}
	return 0
}

// Waiting returns the raised quota that an instance gets only at its next start; 0 if there is none.
// The kernel enlarges a mounted image only for those with CAP_SYS_RESOURCE.
func (s *Store) Waiting(ref api.Ref) api.Size {
	if all := s.measured.last.Load(); all != nil {
		return (*all)[ref].waiting
	}
	return 0
}

// noteQuota forgets an instance's last measure if that was of another quota.
func (w *measured) noteQuota(ref api.Ref, quota api.Size) {
	all := w.last.Load()
	if all == nil {
		return
	}
	if m, ok := (*all)[ref]; ok && m.quota != quota {
		rest := maps.Clone(*all)
		delete(rest, ref)
		w.last.CompareAndSwap(all, &rest) // else there is a newer one
	}
}

// Watch looks at the instances that have a quota until ctx ends: it enforces one that has
// changed, and warns of those that are nearly full.
func (s *Store) Watch(ctx context.Context, assigned func(yield func(api.Assignment) bool)) {
	marks := make(map[api.Ref]fullness)
	timer := time.NewTimer(watchEvery)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-ctx.Done():
			return
		}
		began := time.Now()
		marks = s.lookAtAll(ctx, assigned, marks)
		timer.Reset(max(watchEvery, watchShare*time.Since(began)))
	}
}

// lookAtAll is one round of Watch. It returns how full the instances are.
func (s *Store) lookAtAll(ctx context.Context, assigned func(yield func(api.Assignment) bool), before map[api.Ref]fullness) map[api.Ref]fullness {
	all := make(map[api.Ref]measure)
	marks := make(map[api.Ref]fullness)
	for a := range assigned {
		if _, had := before[a.Instance.Ref()]; a.Service.StorageQuota == 0 && !had {
			continue
		}
		m := measure{ref: a.Instance.Ref(), quota: a.Service.StorageQuota, soft: a.Service.StorageQuotaSoft}
		there, err := s.measure(ctx, &m, a.Service)
		switch {
		case ctx.Err() != nil:
			return before
		case err != nil:
			s.cfg.Logger.Debug("storage not measured", "instance", m.ref, "error", err)
			marks[m.ref] = before[m.ref]
			continue
		case !there:
			continue
		}
		if m.quota == 0 { // it was just lifted
			continue
		}
		all[m.ref] = m
		if marks[m.ref] = m.fullness(); marks[m.ref] > before[m.ref] {
			s.warn(m)
		}
	}
	s.measured.last.Store(&all)
	return marks
}

func (s *Store) warn(m measure) {
	text := "an instance has used 80 % of its storage_quota"
	if m.fullness() == full {
		text = "an instance has used all of its storage_quota"
	}
	s.cfg.Logger.Warn(text, "instance", m.ref, "used", m.used, "quota", m.quota)
}

// measure returns false for an instance that has stored nothing yet.
func (s *Store) measure(ctx context.Context, m *measure, svc *api.Service) (there bool, err error) {
	name := Name(m.ref)
	short, cancel := context.WithTimeout(ctx, busyWait)
	defer cancel()
	c, err := s.count(short, name)
	if err != nil || !c.there {
		return c.there, err
	}
	if quota := hardQuota(svc); s.lacks == "" && c.quota != quota {
		err := s.locked(short, name, func() error { return s.enforce(ctx, name, quota, false) })
		if err != nil && !errors.Is(err, errAtWork) {
			return true, err
		}
		if err != nil && 0 < c.quota && c.quota < quota {
			m.quota, m.waiting = c.quota, quota
		}
	}
	if m.used = c.used; c.method != "" {
		return true, nil
	}
	if s.cfg.Sleepers != nil {
		if used, ok := s.cfg.Sleepers.Size(m.ref); ok {
			m.used = used
			return true, nil
		}
	}
	m.used, err = s.walk(ctx, name)
	return true, err
}

var (
	usedDesc = prometheus.NewDesc("tenement_storage_used_bytes",
		"What instances with a storage quota have used of it, as measured last.", []string{"service", "id"}, nil)
	quotaDesc = prometheus.NewDesc("tenement_storage_quota_bytes", "Storage quotas of instances.", []string{"service", "id"}, nil)
)

// Describe implements prometheus.Collector.
func (w *measured) Describe(ch chan<- *prometheus.Desc) {
	ch <- usedDesc
	ch <- quotaDesc
}

// Collect implements prometheus.Collector.
func (w *measured) Collect(ch chan<- prometheus.Metric) {
	all := w.last.Load()
	if all == nil {
		return
	}
	for _, m := range *all {
		ch <- prometheus.MustNewConstMetric(usedDesc, prometheus.GaugeValue, float64(m.used), m.ref.Service, m.ref.ID)
		ch <- prometheus.MustNewConstMetric(quotaDesc, prometheus.GaugeValue, float64(m.quota), m.ref.Service, m.ref.ID)
	}
}
