package scrape

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// The most pushed series on a server. Tenants can't take the admins' room.
const (
	adminPushes      = 5_000
	tenantPushes     = 200
	allTenantsPushes = 20_000
)

// pushed is one series.
type pushed struct {
	family
	ref    api.Ref
	series string
	value  float64
	tenant string // whose room it takes; "" for the admins'
	ends   time.Time
}

func (p pushed) line() []byte { return appendLine(nil, p.series, p.value) }

type pushes struct {
	mu     sync.Mutex
	series map[string]pushed
	counts map[string]int // by pushed.tenant
	swept  time.Time
	closed bool

	version uint64 // counts the pushes
	counted uint64 // the version of the last push to a counter
	saved   uint64 // the version in the file
}

// Push sets a gauge or adds to a counter, and returns the series as it is exported. The caller has
// validated m. The tenant is the one whose token was used; "" for an admin.
func (e *Exporter) Push(m *api.MetricPush, tenant string) (api.MetricSource, error) {
	f := family{m.Name, kind(cmp.Or(m.Type, api.MetricGauge))}
	if _, own := e.own()[m.Name]; own || reserved(m.Name) {
		return api.MetricSource{}, &api.FieldError{Field: "name", Got: m.Name, Want: "a name that neither ten nor Prometheus uses itself"}
	}
	var labels []label
	for name, value := range m.Labels {
		labels = append(labels, label{name, value})
	}
	e.restored()
	now, ref := e.cfg.Now(), api.Ref{Service: m.Service, ID: m.ID}
	p, err := e.pushes.put(now, pushed{
		family: f, ref: ref, series: seriesOf(m.Name, labels, ref), value: *m.Value, tenant: tenant,
		ends: now.Add(cmp.Or(m.TTL, api.DefaultMetricTTL).Std()),
	})
	if err != nil {
		return api.MetricSource{}, err
	}
	select {
	case e.changed <- struct{}{}:
	default:
	}
	return api.MetricSource{Node: e.cfg.Node, Service: m.Service, ID: m.ID, Pushed: true, Series: 1, Text: string(p.line())}, nil
}

func (s *pushes) put(now time.Time, p pushed) (pushed, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return p, api.Errorf(api.CodeUnavailable, "push %s: the server is being stopped or replaced; try again", p.name)
	}
	old, known := s.series[p.series]
	if known && !now.Before(old.ends) {
		s.remove(old)
		known = false
	}
	switch {
	case !known:
		if s.room(p.tenant) != nil && now.Sub(s.swept).Abs() >= time.Second { // a refusal must stay cheap
			s.sweep(now)
		}
		if err := s.room(p.tenant); err != nil {
			return p, err
		}
		s.counts[p.tenant]++
	case old.kind != p.kind:
		return p, api.Errorf(api.CodeConflict, "push %s as a %s: it is a %s; push it as that, or use another name", p.name, p.kind, old.kind)
	default:
		p.tenant = old.tenant
		if p.kind == counter {
			p.value = min(p.value+old.value, math.MaxFloat64)
		}
	}
	s.series[p.series] = p
	if s.version++; p.kind == counter {
		s.counted = s.version
	}
	return p, nil
}

func (s *pushes) room(tenant string) error {
	const full = "push a new series: this server has %d of %s, which is the most: use fewer label values, or a shorter ttl"
	switch {
	case tenant == "" && s.counts[""] >= adminPushes:
		return api.Errorf(api.CodeConflict, full, adminPushes, "admins")
	case tenant != "" && s.counts[tenant] >= tenantPushes:
		return api.Errorf(api.CodeConflict, full, tenantPushes, "this tenant")
	case tenant != "" && len(s.series)-s.counts[""] >= allTenantsPushes:
		return api.Errorf(api.CodeConflict, full, allTenantsPushes, "all tenants")
	}
	return nil
}

func (s *pushes) remove(p pushed) {
	delete(s.series, p.series)
	if s.counts[p.tenant]--; s.counts[p.tenant] == 0 {
		delete(s.counts, p.tenant)
	}
}

func (s *pushes) sweep(now time.Time) {
	s.swept = now
	for _, p := range s.series {
		if !now.Before(p.ends) {
			s.remove(p)
		}
	}
}

// pushed returns the series that match, by instance. It leaves out a name that the instance's own page
// has: a series must not be there twice.
func (e *Exporter) pushed(only api.Ref, results []*result) (out []pushed) {
	e.restored()
	e.pushes.mu.Lock()
	e.pushes.sweep(e.cfg.Now())
	for _, p := range e.pushes.series {
		if matches(only, p.ref) {
			out = append(out, p)
		}
	}
	e.pushes.mu.Unlock()
	slices.SortFunc(out, func(a, b pushed) int { return cmp.Or(byRef(a.ref, b.ref), cmp.Compare(a.series, b.series)) })
	var ref api.Ref
	scraped := map[string]bool{}
	return slices.DeleteFunc(out, func(p pushed) bool {
		if p.ref != ref {
			ref, scraped = p.ref, scrapedNames(results, p.ref)
		}
		return scraped[p.name]
	})
}

func scrapedNames(results []*result, ref api.Ref) map[string]bool {
	i, ok := slices.BinarySearchFunc(results, ref, func(r *result, ref api.Ref) int { return byRef(r.Ref, ref) })
	if !ok {
		return nil
	}
	names := map[string]bool{}
	for _, b := range results[i].blocks {
		for _, name := range b.names() {
			names[name] = true
		}
	}
	return names
}
