package scrape

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/tenement-fleet/tenement/api"
)

// kind is a type of Prometheus' text format.
type kind string

const (
	counter   kind = "counter"
	gauge     kind = "gauge"
	untyped   kind = "untyped"
	histogram kind = "histogram"
	summary   kind = "summary"
)

func (k kind) scalar() bool { return k != histogram && k != summary }

// family is what a TYPE line says.
type family struct {
	name string
	kind kind
}

// names returns the names that no other family on a page may use.
func (f family) names() []string {
	switch f.kind {
	case histogram:
		return []string{f.name, f.name + "_sum", f.name + "_count", f.name + "_bucket"}
	case summary:
		return []string{f.name, f.name + "_sum", f.name + "_count"}
	default:
		return []string{f.name}
	}
}

// block is the series that one source has of one family, as they are exported.
type block struct {
	family
	help  string
	lines []byte
}

// ownNames holds the server's own families under each of their names.
type ownNames map[string]family

// admits reports whether a program's family can be exported under its name. It can join one of the
// server's, such as go_goroutines, if both have the same shape.
func (own ownNames) admits(f family) bool {
	for _, name := range f.names() {
		if reserved(name) {
			return false
		}
		if o, ok := own[name]; ok && o != f && (!o.kind.scalar() || !f.kind.scalar()) {
			return false
		}
	}
	return true
}

// reserved reports whether a name is one of ten's, or one that Prometheus makes for each target.
// Alerts rest on those.
func reserved(name string) bool {
	return strings.HasPrefix(name, "tenement_") || slices.Contains([]string{
		"up", "ALERTS", "ALERTS_FOR_STATE", "scrape_duration_seconds", "scrape_samples_scraped", "scrape_series_added",
		"scrape_samples_post_metric_relabeling",
	}, name)
}

// share is what one instance may export.
type share struct{ series, bytes int }

const maxHelp = 512

// page is one program's metrics on their way in.
type page struct {
	ref  api.Ref
	own  ownNames
	most share

	kinds  map[string]kind
	helps  map[string]string
	seen   map[string]bool
	blocks map[family]*block
	size   int
}

// parsePage reads Prometheus' text format or OpenMetrics, and returns the series as they are exported.
// Of a series that is there twice, the first counts. A page with any other flaw yields nothing.
func parsePage(text string, ref api.Ref, own ownNames, most share) (blocks []*block, series int, _ error) {
	text = strings.TrimPrefix(text, "\ufeff")
	if err := otherFormat(text); err != nil {
		return nil, 0, &failure{reasonFormat, err}
	}
	p := page{
		ref: ref, own: own, most: most,
		kinds: map[string]kind{}, helps: map[string]string{}, seen: map[string]bool{}, blocks: map[family]*block{},
	}
	number := 0
	for line := range strings.Lines(text) {
		number++
		if line = strings.Trim(line, blanks+"\r\n"); line == "" {
			continue
		}
		if comment, ok := strings.CutPrefix(line, "#"); ok {
			p.comment(comment)
			continue
		}
		s, err := parseSample(line)
		if err != nil {
			return nil, 0, &failure{reasonFormat, fmt.Errorf("line %d: %w", number, err)}
		}
		if p.add(s); len(p.seen) > most.series {
			return nil, 0, &failure{reasonSeries, fmt.Errorf("more than its share of %d series: export fewer", most.series)}
		}
		if p.size > most.bytes {
			return nil, 0, tooLarge(most.bytes)
		}
	}
	for _, b := range p.blocks {
		blocks = append(blocks, b)
	}
	slices.SortFunc(blocks, byFamily)
	return blocks, len(p.seen), nil
}

func byFamily(a, b *block) int {
	if a.name != b.name {
		return strings.Compare(a.name, b.name)
	}
	return strings.Compare(string(a.kind), string(b.kind))
}

// otherFormat recognises what programs often serve instead of metrics.
func otherFormat(text string) error {
	const want = "; want Prometheus' text format in UTF-8: is the service's metrics the right path?"
	start := strings.TrimSpace(text[:min(len(text), 256)])
	switch {
	case strings.HasPrefix(start, "<"):
		return errors.New("got HTML or XML" + want)
	case strings.HasPrefix(start, "{") || strings.HasPrefix(start, "["):
		return errors.New("got JSON" + want)
	case strings.HasPrefix(start, "\xff\xfe") || strings.HasPrefix(start, "\xfe\xff"):
		return errors.New("got UTF-16" + want)
	}
	return nil
}

func cutWord(s string) (word, rest string) {
	s = strings.TrimLeft(s, blanks)
	if end := strings.IndexAny(s, blanks); end >= 0 {
		return s[:end], strings.TrimLeft(s[end:], blanks)
	}
	return s, ""
}

func (p *page) comment(text string) {
	keyword, text := cutWord(text)
	name, text := cutWord(text)
	switch keyword {
	case "HELP":
		p.helps[name] = text
	case "TYPE":
		switch k := kind(strings.ToLower(text)); k {
		case counter, gauge, histogram, summary:
			p.kinds[name] = k
		case "info": // OpenMetrics
			p.kinds[name+"_info"] = gauge
		case "stateset": // OpenMetrics
			p.kinds[name] = gauge
		}
	}
}

// familyOf returns the family of a sample, and the name under which its help was given. A sample
// that does not fit the type that was declared for it is untyped.
func (p *page) familyOf(s sample) (f family, declared string) {
	k, typed := p.kinds[s.name]
	if typed && (k.scalar() || k == summary && isNumber(valueOf(s.labels, "quantile"))) {
		return family{s.name, k}, s.name
	}
	if cut := strings.LastIndexByte(s.name, '_'); cut > 0 {
		base, suffix := s.name[:cut], s.name[cut:]
		k := p.kinds[base]
		counts := s.value >= 0 && !math.IsInf(s.value, 0)
		whole := valueOf(s.labels, "le") == "" && valueOf(s.labels, "quantile") == ""
		switch {
		case k == counter && suffix == "_total": // OpenMetrics
			return family{s.name, counter}, base
		case k == histogram && suffix == "_bucket" && counts && isNumber(valueOf(s.labels, "le")),
			!k.scalar() && whole && (suffix == "_sum" || suffix == "_count" && counts):
			return family{base, k}, base
		}
	}
	return family{s.name, untyped}, s.name
}

// isNumber reports whether every version of Prometheus reads s as a bound or a quantile.
func isNumber(s string) bool {
	f, err := strconv.ParseFloat(s, 64)
	return err == nil && !math.IsNaN(f) && !strings.ContainsAny(s, "pP_")
}

func (p *page) add(s sample) {
	f, declared := p.familyOf(s)
	if !p.own.admits(f) {
		f.name, s.name = exported+f.name, exported+s.name
	}
	series := seriesOf(s.name, s.labels, p.ref)
	if p.seen[series] {
		return
	}
	p.seen[series] = true
	b := p.blocks[f]
	if b == nil {
		help := p.helps[declared]
		help = strings.TrimSpace(printable(unescape.Replace(help[:min(len(help), maxHelp)])))
		// The copies let go of the page's text.
		b = &block{family: family{strings.Clone(f.name), kind(strings.Clone(string(f.kind)))}, help: strings.Clone(help)}
		p.blocks[b.family] = b
		p.size += len(f.name) + len(help)
	}
	p.size -= len(b.lines)
	b.lines = appendLine(b.lines, series, s.value)
	p.size += len(b.lines)
}
