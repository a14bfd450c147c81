package config

import (
	"cmp"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/tenement-fleet/tenement/internal/typed"
)

// Traces is [traces]. The exporter's headers are secrets: they stay in the server's environment.
type Traces struct {
	Endpoint    string  `json:"endpoint,omitempty"` // the whole URL; empty: no traces
	Ratio       float64 `json:"ratio"`
	ParentBased bool    `json:"parent_based"`
	Asked       int     `json:"asked"`
	Wakes       int     `json:"wakes"`
}

var defaultTraces = Traces{Ratio: 1, ParentBased: true, Asked: 100, Wakes: 10}

const (
	tracesPrefix = "traces."
	tracesPath   = "/v1/traces"
	wantEndpoint = `a URL such as "http://127.0.0.1:4318", without user, password or query`
	wantRatio    = "a number from 0 to 1"
)

// tracesKeys are the keys of [traces]. Their names have the table's in front, as their variables do.
var tracesKeys = []key[Config]{
	text("traces.endpoint", "the collector's URL for OTLP/HTTP; without a path `"+tracesPath+"` is added; \"\": no traces",
		func(c *Config) *string { return &c.Traces.Endpoint }),
	valueAt("traces.ratio", "share of the requests that are traced", wantRatio,
		func(c *Config) *float64 { return &c.Traces.Ratio }, toRatio, func(f float64) any { return f }),
	truth("traces.parent_based", "the sampled flag of a request's `traceparent` decides before the ratio", func(c *Config) *bool { return &c.Traces.ParentBased }),
	count("traces.asked", "most requests a second that are traced for that flag alone", 0, 1_000_000, func(c *Config) *int { return &c.Traces.Asked }),
	count("traces.wakes", "most requests a second that are traced only because they wait for a wake", 0, 1_000_000, func(c *Config) *int { return &c.Traces.Wakes }),
}

func toRatio(v any) (f float64, ok bool) {
	switch v := v.(type) {
	case int64:
		f, ok = float64(v), true
	case float64:
		f, ok = v, true
	case string:
		var err error
		f, err = strconv.ParseFloat(v, 64)
		ok = err == nil
	}
	return f, ok && 0 <= f && f <= 1
}

// readTraces reads the table, then OpenTelemetry's variables, then ten's own. The later wins.
func (l *loader) readTraces() {
	path, t := []string{"traces"}, &l.cfg.Traces
	readTable(l, path, tracesPrefix, l.asTable(path, l.doc.root["traces"]), tracesKeys, l.cfg, func(name string) {
		l.from[name] = origin{line: l.doc.line(strings.Split(name, "."))}
	})
	if l.pushed && l.doc.root["traces"] != nil {
		l.notes = append(l.notes, "[traces] counts only in a server's own file")
	}
	asked := t.Endpoint != ""
	for _, name := range []string{"OTEL_EXPORTER_OTLP_ENDPOINT", otelTracesEndpoint} {
		if v := l.otel(name); v != "" {
			t.Endpoint, l.from["traces.endpoint"] = v, origin{name: name}
		}
	}
	before := len(l.problems)
	l.readSampler()
	ofSampler := slices.Clone(l.problems[before:])
	l.problems = l.problems[:before]
	for _, k := range tracesKeys {
		if v, from := l.getenv(variable(k.name)); v != "" {
			l.override(k, from, v)
		}
	}
	exporters := strings.Split(strings.ReplaceAll(strings.ToLower(cmp.Or(l.otel("OTEL_TRACES_EXPORTER"), "otlp")), " ", ""), ",")
	if strings.EqualFold(l.otel("OTEL_SDK_DISABLED"), "true") || slices.Contains(exporters, "none") {
		t.Endpoint = ""
	}
	if t.Endpoint == "" { // the other variables may be meant for another program
		*t = defaultTraces
		return
	}
	before = len(l.problems)
	l.problems = append(l.problems, ofSampler...)
	if !slices.Contains(exporters, "otlp") {
		l.badOTel("OTEL_TRACES_EXPORTER", `"otlp" or "none"`, "")
	}
	l.checkEndpoint()
	l.checkExporter()
	if !asked && strings.HasPrefix(l.from["traces.endpoint"].name, "OTEL_") {
		l.doWithoutTraces(before)
	}
}

// doWithoutTraces makes warnings of the problems from an index on. A machine may set OpenTelemetry's
// variables for all its programs, and that must not keep a server from starting.
func (l *loader) doWithoutTraces(from int) {
	for i := range l.problems[from:] {
		l.notes = append(l.notes, "no traces are sent: "+l.problems[from+i].Error())
		l.cfg.Traces = defaultTraces
	}
	l.problems = l.problems[:from]
}

const otelTracesEndpoint = "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"

func (l *loader) otel(name string) string { return typed.Text(l.env[name]) }

func (l *loader) badOTel(name, want, hint string) {
	l.problems = append(l.problems, Problem{Key: name, Got: quoted(l.otel(name)), Want: want, Hint: hint})
}

// readSampler maps OTEL_TRACES_SAMPLER and its argument to the keys.
func (l *loader) readSampler() {
	t, sampler := &l.cfg.Traces, strings.ToLower(l.otel("OTEL_TRACES_SAMPLER"))
	if sampler == "" {
		return
	}
	sampler, t.ParentBased = strings.CutPrefix(sampler, "parentbased_")
	switch sampler {
	case "always_on":
		t.Ratio = 1
	case "always_off":
		if t.Ratio = 0; !t.ParentBased && !l.given("traces.wakes") {
			t.Wakes = 0
		}
	case "traceidratio":
		var ok bool
		if t.Ratio, ok = toRatio(cmp.Or(l.otel("OTEL_TRACES_SAMPLER_ARG"), "1")); !ok {
			l.badOTel("OTEL_TRACES_SAMPLER_ARG", wantRatio, "")
		}
	default:
		l.badOTel("OTEL_TRACES_SAMPLER", `"always_on", "always_off" or "traceidratio", with or without "parentbased_" in front`, "")
	}
}

// checkEndpoint completes the URL by the rule of the place that it comes from. A problem does not repeat a
// URL that may hold a secret.
func (l *loader) checkEndpoint() {
	t, from := &l.cfg.Traces, l.from["traces.endpoint"]
	u, err := url.Parse(t.Endpoint)
	switch secret := strings.ContainsAny(t.Endpoint, "@?#"); {
	case secret || err != nil || u.Hostname() == "" || u.Scheme != "http" && u.Scheme != "https":
		p := Problem{Key: from.name, Got: quoted(t.Endpoint), Want: wantEndpoint}
		if secret {
			p.Got, p.Hint = "a URL with a user or a query", "credentials belong in OTEL_EXPORTER_OTLP_HEADERS"
		}
		if from.name == "" {
			p.Key, p.File, p.Line = "traces.endpoint", l.cfg.File, from.line
		}
		l.problems = append(l.problems, p)
		return
	case from.name == otelTracesEndpoint:
	case from.name == "OTEL_EXPORTER_OTLP_ENDPOINT", u.Path == "", u.Path == "/":
		t.Endpoint = strings.TrimSuffix(t.Endpoint, "/") + tracesPath
	}
	if u.Port() == "4317" {
		l.notes = append(l.notes, "traces go to port 4317, where collectors expect gRPC: ten sends OTLP/HTTP, usually to port 4318")
	}
}

// checkExporter refuses what the exporter would pass over.
func (l *loader) checkExporter() {
	const prefix = "OTEL_EXPORTER_OTLP_"
	name := prefix + "TRACES_PROTOCOL"
	if l.otel(name) == "" {
		name = prefix + "PROTOCOL"
	}
	if !slices.Contains([]string{"", "http/protobuf", "http/json"}, strings.ToLower(l.otel(name))) {
		l.badOTel(name, `"http/protobuf" or "http/json"`, "ten does not send traces over gRPC: use the collector's HTTP port, usually 4318")
	}
	for _, name := range []string{prefix + "HEADERS", prefix + "TRACES_HEADERS"} {
		for i, entry := range strings.Split(l.otel(name), ",") {
			field, value, ok := strings.Cut(strings.TrimSpace(entry), "=")
			if _, err := url.PathUnescape(value); entry != "" && (!ok || err != nil || strings.ContainsAny(strings.TrimSpace(field), " :")) {
				l.problems = append(l.problems, Problem{Key: name, Got: "another form in entry " + strconv.Itoa(i+1), Want: "name=value,name=value with % written as %25"})
			}
		}
	}
}
