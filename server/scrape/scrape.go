// Package scrape exports the metrics of programs in their server's /metrics: those that it scrapes
// from instances that are awake, and those that were pushed.
//
// Only the saving of pushed series runs in the background. A request for the page scrapes the
// instances, so a server that nobody watches does no work and keeps no series but the pushed ones.
// Each instance gets an equal share of the server's room before any is asked, so no program can take
// room from another.
//
// The package has a parser of its own. That of prometheus/common takes no OpenMetrics and no CRLF,
// lets duplicates through, and builds the whole page before any limit can apply. The tests use it to
// check what comes out.
package scrape

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync"
	"time"

	dto "github.com/prometheus/client_model/go"

	"github.com/tenement-fleet/tenement/api"
)

// The bounds of scraping; docs/monitoring.md has them too.
const (
	instanceSeries, serverSeries = 5_000, 500_000
	instanceBytes, serverBytes   = 1 << 20, 64 << 20
	instanceTime, serverTime     = 2 * time.Second, 5 * time.Second

	scrapesAtOnce = 128
	roundsAtOnce  = 3 // two of Prometheus and a person
)

// Target is an instance to scrape.
type Target struct {
	Ref  api.Ref
	Path string
}

// Config is what an [Exporter] is made of. Every field is required.
type Config struct {
	// Targets returns this node's instances that are awake and whose service has metrics.
	Targets func() []Target
	// Endpoint returns where an instance accepts connections; false if it no longer does.
	Endpoint func(api.Ref) (api.Endpoint, bool)
	// Own returns the server's own metrics. It is called once: names that come later must begin with
	// tenement_.
	Own    func() []*dto.MetricFamily
	Node   string // its name
	Domain string // below which instances have their hosts
	File   string // holds the pushed series
	Now    func() time.Time
	Logger *slog.Logger
}

// Exporter scrapes instances and keeps pushed series. It may be used by many goroutines.
type Exporter struct {
	cfg    Config
	own    func() ownNames
	rounds chan struct{}
	pushes pushes

	restored func()             // returns when the file has been read
	changed  chan struct{}      // tells Run of a push
	hurry    chan chan struct{} // Run closes the channel that it receives once it has tried to save

	mu   sync.Mutex
	slow map[api.Ref]time.Time // when each instance whose last scrape was slow was asked
}

// New returns an Exporter.
func New(cfg Config) *Exporter {
	e := &Exporter{
		cfg: cfg, rounds: make(chan struct{}, roundsAtOnce), slow: map[api.Ref]time.Time{},
		own:     sync.OnceValue(func() ownNames { return namesOf(cfg.Own()) }),
		pushes:  pushes{series: map[string]pushed{}, counts: map[string]int{}},
		changed: make(chan struct{}, 1), hurry: make(chan chan struct{}),
	}
	e.restored = sync.OnceFunc(e.restore)
	return e
}

// result is one scrape.
type result struct {
	Target
	gone   bool // it went to sleep meanwhile, which is no failure
	failed *failure
	took   time.Duration
	series int
	blocks []*block
}

// Page scrapes the instances until ctx ends, and returns what writes their series and the pushed ones
// together with the server's own. It returns nil if there is nothing to add to those.
func (e *Exporter) Page(ctx context.Context) func(w io.Writer, own []*dto.MetricFamily) error {
	results := e.round(ctx, api.Ref{})
	blocks := statusOf(results)
	for _, r := range results {
		blocks = append(blocks, r.blocks...)
	}
	for _, p := range e.pushed(api.Ref{}, results) {
		blocks = append(blocks, &block{family: p.family, lines: p.line()})
	}
	e.awaitCounters(ctx)
	if len(blocks) == 0 {
		return nil
	}
	return func(w io.Writer, own []*dto.MetricFamily) error { return writePage(w, own, blocks) }
}

// Sources scrapes the instances that match, and returns them and the pushes that match. An empty part
// of only matches all.
func (e *Exporter) Sources(ctx context.Context, only api.Ref) (out []api.MetricSource) {
	results := e.round(ctx, only)
	for _, r := range results {
		s := api.MetricSource{Node: e.cfg.Node, Service: r.Ref.Service, ID: r.Ref.ID, Series: r.series}
		if r.failed != nil {
			s.Error = fmt.Sprintf("get %s: %v", r.Path, r.failed)
		}
		if only.ID != "" {
			var text []byte
			for _, b := range r.blocks {
				text = append(text, b.lines...)
			}
			s.Text = string(text)
		}
		out = append(out, s)
	}
	for rest := e.pushed(only, results); len(rest) > 0; {
		ref := rest[0].ref
		var text []byte
		n := 0
		for ; n < len(rest) && rest[n].ref == ref; n++ {
			text = append(text, rest[n].line()...)
		}
		out = append(out, api.MetricSource{Node: e.cfg.Node, Service: ref.Service, ID: ref.ID, Pushed: true, Series: n, Text: string(text)})
		rest = rest[n:]
	}
	return out
}

func matches(only, ref api.Ref) bool {
	return (only.Service == "" || only.Service == ref.Service) && (only.ID == "" || only.ID == ref.ID)
}

func byRef(a, b api.Ref) int {
	return cmp.Or(cmp.Compare(a.Service, b.Service), cmp.Compare(a.ID, b.ID))
}

// round scrapes the targets that match, and returns the results by name.
func (e *Exporter) round(ctx context.Context, only api.Ref) []*result {
	targets := e.cfg.Targets()
	results := e.queue(targets, only)
	if len(results) == 0 {
		return nil
	}
	most := share{min(instanceSeries, serverSeries/len(targets)), min(instanceBytes, serverBytes/len(targets))}
	ctx, cancel := context.WithTimeout(ctx, serverTime)
	defer cancel()
	select {
	case e.rounds <- struct{}{}:
		defer func() { <-e.rounds }()
	case <-ctx.Done(): // each result says so
	}
	next := make(chan *result, len(results))
	for _, r := range results {
		next <- r
	}
	close(next)
	var wg sync.WaitGroup
	for range min(scrapesAtOnce, len(results)) {
		wg.Go(func() {
			for r := range next {
				e.scrape(ctx, r, most)
			}
		})
	}
	wg.Wait()
	results = slices.DeleteFunc(results, func(r *result) bool { return r.gone })
	slices.SortFunc(results, func(a, b *result) int { return byRef(a.Ref, b.Ref) })
	return results
}

// queue puts the instances that were slow last time behind the others, so that they use up only each
// other's time. Among them, the one that has waited longest comes first.
func (e *Exporter) queue(targets []Target, only api.Ref) (out []*result) {
	e.mu.Lock()
	defer e.mu.Unlock()
	slow := map[api.Ref]time.Time{} // without those that are no targets now
	for _, t := range targets {
		if at, ok := e.slow[t.Ref]; ok {
			slow[t.Ref] = at
		}
		if matches(only, t.Ref) {
			out = append(out, &result{Target: t})
		}
	}
	e.slow = slow
	slices.SortStableFunc(out, func(a, b *result) int { return slow[a.Ref].Compare(slow[b.Ref]) })
	return out
}

func (e *Exporter) scrape(round context.Context, r *result, most share) {
	if round.Err() != nil {
		r.failed = &failure{reasonBusy, errors.New("not asked: slow instances or other scrapes have used up the server's time")}
		return
	}
	ep, awake := e.cfg.Endpoint(r.Ref)
	if r.gone = !awake; r.gone {
		return
	}
	ctx, cancel := context.WithTimeout(round, instanceTime)
	defer cancel()
	began := time.Now()
	text, err := fetch(ctx, ep, r.Path, r.Ref.ID+"."+r.Ref.Service+"."+e.cfg.Domain, most.bytes)
	r.took = time.Since(began)
	late := err != nil && ctx.Err() != nil
	e.noteSlow(r.Ref, began, late || r.took > instanceTime/4)
	// A port that an instance has given up may be another's by now.
	if now, awake := e.cfg.Endpoint(r.Ref); !awake || now != ep {
		r.gone = true
		return
	}
	if err == nil {
		r.blocks, r.series, err = parsePage(text, r.Ref, e.own(), most)
	}
	switch {
	case late:
		r.failed = &failure{reasonTimeout, fmt.Errorf("no whole answer within %v", r.took.Round(100*time.Millisecond))}
	case err != nil && !errors.As(err, &r.failed):
		r.failed = &failure{reasonConnect, err}
	}
}

func (e *Exporter) noteSlow(ref api.Ref, asked time.Time, slow bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if slow {
		e.slow[ref] = asked
	} else {
		delete(e.slow, ref)
	}
}

// statusOf returns the server's series about its scrapes.
func statusOf(results []*result) []*block {
	up := &block{family: family{"tenement_scrape_up", gauge}, help: "1 if the scrape of an instance worked, else 0."}
	why := &block{family: family{"tenement_scrape_failed", gauge}, help: "1, with the reason why the scrape of an instance failed."}
	took := &block{family: family{"tenement_scrape_duration_seconds", gauge}, help: "Time that an instance took to answer its scrape."}
	series := &block{family: family{"tenement_scrape_series", gauge}, help: "Series that the scrape of an instance brought."}
	for _, r := range results {
		add := func(b *block, value float64, labels ...label) {
			b.lines = appendLine(b.lines, seriesOf(b.name, labels, r.Ref), value)
		}
		if r.failed == nil {
			add(up, 1)
		} else {
			add(up, 0)
			add(why, 1, label{"reason", r.failed.reason})
		}
		add(took, r.took.Seconds())
		add(series, float64(r.series))
	}
	return slices.DeleteFunc([]*block{up, why, took, series}, func(b *block) bool { return b.lines == nil })
}
