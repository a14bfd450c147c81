package api

import (
	"maps"
	"math"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// MetricType says what a pushed value means.
type MetricType string

// The types of a pushed metric.
const (
	MetricGauge   MetricType = "gauge"   // the value replaces the last one
	MetricCounter MetricType = "counter" // the value is added
)

// The bounds of a [MetricPush].
const (
	DefaultMetricTTL = Duration(48 * time.Hour) // a nightly script may miss a night

	maxMetricTTL   = Duration(40 * 24 * time.Hour)
	maxMetricName  = 128
	maxPushLabels  = 10
	maxPushedBytes = 512 // of the labels' names and values together
)

// MetricPush is the body of POST /api/metrics. The node that receives it keeps the series
// and exports it in its /metrics.
type MetricPush struct {
	Name   string            `json:"name"`
	Value  *float64          `json:"value"`          // required
	Type   MetricType        `json:"type,omitempty"` // empty means gauge
	Labels map[string]string `json:"labels,omitempty"`
	// Service and ID become the labels service and instance. A tenant must name a service, and its ID
	// defaults to the tenant's.
	Service string `json:"service,omitempty"`
	ID      string `json:"id,omitempty"`
	// TTL is how long the series lasts without another push; 0 means [DefaultMetricTTL].
	TTL Duration `json:"ttl,omitempty"`
}

// Validate returns FieldErrors with an entry for each broken rule.
func (p *MetricPush) Validate() error {
	var c fieldChecks
	check(&c, ValidMetricName(p.Name) && len(p.Name) <= maxMetricName, "name", clipMetric(p.Name),
		"1 to 128 of a-z, A-Z, 0-9, _ and :, with no digit first, such as orders_total")
	check(&c, p.Type == "" || p.Type == MetricGauge || p.Type == MetricCounter, "type", clipMetric(string(p.Type)),
		oneOf[MetricType]{MetricGauge, MetricCounter})
	check(&c, p.Value != nil, "value", "nothing", "a number")
	if v := p.Value; v != nil {
		check(&c, !math.IsNaN(*v) && !math.IsInf(*v, 0), "value", *v, "a finite number")
		check(&c, p.Type != MetricCounter || !(*v < 0), "value", *v, "0 or more to add to a counter; push a gauge for what can fall")
	}
	if p.Service != "" {
		c.name("service", p.Service)
	}
	if p.ID != "" {
		c.name("id", p.ID)
		check(&c, p.Service != "", "service", "nothing", "the service of the instance that id names")
	}
	least := Duration(time.Second)
	check(&c, p.TTL == 0 || least <= p.TTL && p.TTL <= maxMetricTTL, "ttl", p.TTL, durationRange{least, maxMetricTTL})
	p.validateLabels(&c)
	return c.err()
}

func (p *MetricPush) validateLabels(c *fieldChecks) {
	if len(p.Labels) > maxPushLabels {
		check(c, false, "labels", len(p.Labels), "at most 10 labels")
		return
	}
	size := 0
	for _, name := range slices.Sorted(maps.Keys(p.Labels)) {
		value := p.Labels[name]
		size += len(name) + len(value)
		check(c, ValidLabelName(name), "labels", clipMetric(name), "names of a-z, A-Z, 0-9 and _, with no digit first")
		check(c, !ReservedLabel(name), "labels", clipMetric(name),
			"a name other than service, instance, job, tenement_* and __*; service and id set the first two")
		check(c, utf8.ValidString(value) && !strings.ContainsFunc(value, unicode.IsControl), "labels", clipMetric(name),
			"a value in UTF-8 without control characters")
	}
	check(c, size <= maxPushedBytes, "labels", Size(size), "at most 512 bytes of names and values together")
}

func clipMetric(s string) string {
	if len(s) <= maxMetricName {
		return s
	}
	return strings.ToValidUTF8(s[:maxMetricName], "") + "…"
}

// ValidMetricName reports whether every version of Prometheus takes s as the name of a metric.
func ValidMetricName(s string) bool {
	for i := range len(s) {
		c := s[i]
		if ok := 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || c == '_' || c == ':' || i > 0 && '0' <= c && c <= '9'; !ok {
			return false
		}
	}
	return s != ""
}

// ValidLabelName reports whether every version of Prometheus takes s as the name of a label.
func ValidLabelName(s string) bool { return ValidMetricName(s) && !strings.Contains(s, ":") }

// ReservedLabel reports whether a label says where a series comes from. Only ten and Prometheus set
// such a label.
func ReservedLabel(name string) bool {
	return name == "service" || name == "instance" || name == "job" || strings.HasPrefix(name, "tenement_") || strings.HasPrefix(name, "__")
}

// MetricSource is what one node exports for one instance's scrape, or for the pushes with one service
// and id.
type MetricSource struct {
	Node    string `json:"node"` // the node's name
	Service string `json:"service,omitempty"`
	ID      string `json:"id,omitempty"`
	Pushed  bool   `json:"pushed,omitempty"`
	Series  int    `json:"series"`
	// Error says why the scrape failed. With no Service it says that the node did not answer.
	Error string `json:"error,omitempty"`
	// Text holds the series, one a line. A scrape has it only when the request names an id.
	Text string `json:"text,omitempty"`
}
