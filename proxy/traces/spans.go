package traces

import (
	"cmp"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/sdk/resource"
	semconv "go.opentelemetry.io/otel/semconv/v1.45.0"
	"go.opentelemetry.io/otel/trace"
	commonpb "go.opentelemetry.io/proto/otlp/common/v1"
	resourcepb "go.opentelemetry.io/proto/otlp/resource/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"

	"github.com/tenement-fleet/tenement/proxy/visit"
)

const (
	scopeName = "github.com/tenement-fleet/tenement/proxy"
	schemaURL = semconv.SchemaURL
	maxText   = 512 // bytes of a client's text in a span
)

// describe returns the resource. OTEL_SERVICE_NAME and OTEL_RESOURCE_ATTRIBUTES win over ten's values.
func describe(cfg Config) *resourcepb.Resource {
	all := attribute.NewSet(append([]attribute.KeyValue{
		semconv.ServiceName("tenement"), semconv.ServiceVersion(cfg.Version), semconv.ServiceInstanceID(cfg.NodeID), semconv.HostName(cfg.Node),
	}, resource.Environment().Attributes()...)...)
	var out attributes
	for _, kv := range all.ToSlice() {
		out.text(kv.Key, strings.ToValidUTF8(kv.Value.AsString(), "?"))
	}
	return &resourcepb.Resource{Attributes: out}
}

// trimmed returns a copy with only what spans may show. The copy keeps none of the request's memory.
func trimmed(v *visit.Visit) *visit.Visit {
	c := *v
	c.Query, c.Referer, c.User = "", "", ""
	for _, s := range []*string{&c.ID, &c.Method, &c.Scheme, &c.Host, &c.Proto, &c.Path, &c.UserAgent, &c.Instance.ID} {
		*s = clean(*s, maxText)
	}
	if len(c.Trace.State) > maxText { // a part of it would be wrong
		c.Trace.State = ""
	}
	c.Trace.State = strings.Clone(c.Trace.State)
	return &c
}

// clean returns a short copy in UTF-8. Protobuf refuses a whole batch for one invalid text.
func clean(s string, most int) string {
	return strings.Clone(strings.ToValidUTF8(s[:min(len(s), most)], "?"))
}

// builder makes the spans of one request.
type builder struct {
	*visit.Visit
	state string
}

func (b builder) span(name string, kind tracepb.Span_SpanKind, parent []byte, began, ended time.Time) *tracepb.Span {
	id := visit.NewSpanID()
	return &tracepb.Span{
		TraceId: b.Trace.Next.Trace[:], SpanId: id[:], ParentSpanId: parent, TraceState: b.state, Flags: uint32(b.Trace.Next.Flags),
		Name: name, Kind: kind, StartTimeUnixNano: b.nanos(began), EndTimeUnixNano: b.nanos(ended),
	}
}

// nanos counts from the request's arrival, so that a step of the clock does not distort a span. It moves
// earlier times to the beginning of the request.
func (b builder) nanos(t time.Time) uint64 {
	return uint64(b.Began.UnixNano() + int64(max(t.Sub(b.Began), 0)))
}

// appendSpans appends the spans of a request: its own, its wake with the phases, and its next hop.
func appendSpans(spans []*tracepb.Span, v *visit.Visit) []*tracepb.Span {
	state, _ := trace.ParseTraceState(v.Trace.State) // an invalid one is empty
	b := builder{v, state.String()}
	server := b.server()
	spans = append(spans, server)
	if !v.Held.IsZero() {
		wake := b.span("wake", tracepb.Span_SPAN_KIND_INTERNAL, server.SpanId, v.Held, v.Released)
		if v.WakeFailed {
			fail(wake, "not_started")
		}
		spans = append(spans, wake)
		for _, p := range v.Phases {
			phase := b.span(p.Name, tracepb.Span_SPAN_KIND_INTERNAL, wake.SpanId, p.Began, p.Ended)
			phase.StartTimeUnixNano = max(phase.StartTimeUnixNano, wake.StartTimeUnixNano) // the request has joined a start
			spans = append(spans, phase)
		}
	}
	if v.Attempts > 0 {
		spans = append(spans, b.client(server.SpanId))
	}
	return spans
}

func (b builder) server() *tracepb.Span {
	var parent []byte
	if b.Caller.Valid() {
		parent = b.Caller.Span[:]
	}
	name, a := b.exchange()
	s := b.span(strings.TrimSpace(name+" "+b.Instance.Service), tracepb.Span_SPAN_KIND_SERVER, parent, b.Began, b.Ended)
	a.text(semconv.URLSchemeKey, b.Scheme)
	a.text(semconv.URLPathKey, b.Path)
	a.text(semconv.NetworkProtocolVersionKey, strings.Replace(strings.TrimPrefix(b.Proto, "HTTP/"), "2.0", "2", 1))
	a.text(semconv.UserAgentOriginalKey, b.UserAgent)
	if b.Client.IsValid() {
		a.text(semconv.ClientAddressKey, b.Client.String())
	}
	if b.Status != visit.StatusGone {
		a.number(semconv.HTTPResponseStatusCodeKey, b.Status)
	}
	a.text("tenement.request.id", b.ID)
	a.text("tenement.service", b.Instance.Service)
	if b.Instance.ID != "" {
		a.text("tenement.instance", b.Instance.String())
	}
	s.Attributes = a
	switch {
	case b.Status >= http.StatusInternalServerError:
		fail(s, strconv.Itoa(b.Status))
	case b.Broken:
		fail(s, "cut_off")
	}
	return s
}

// client returns the span that the next hop has as its parent.
func (b builder) client(parent []byte) *tracepb.Span {
	name, ended := "first byte", cmp.Or(b.FirstByte, b.Ended)
	if b.PassedOn {
		name, ended = "pass on", b.Ended
	}
	s := b.span(name, tracepb.Span_SPAN_KIND_CLIENT, parent, b.Sent, ended)
	_, a := b.exchange()
	if b.Attempts > 1 {
		a.number(semconv.HTTPRequestResendCountKey, b.Attempts-1)
	}
	if !b.FirstByte.IsZero() {
		a.number(semconv.HTTPResponseStatusCodeKey, b.Status)
	}
	s.SpanId, s.Attributes = b.Trace.Next.Span[:], a
	switch {
	case b.FirstByte.IsZero() && b.Status != visit.StatusGone:
		fail(s, "no_answer")
	case b.Status >= http.StatusInternalServerError: // a proxy's 4xx is its client's error
		fail(s, strconv.Itoa(b.Status))
	}
	return s
}

// exchange returns the method for a span's name, and the attributes that both sides have.
func (b builder) exchange() (name string, a attributes) {
	name, method := b.Method, b.Method
	switch method {
	case http.MethodGet, http.MethodHead, http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete, http.MethodOptions, "QUERY":
	default: // a client must not invent names of spans
		name, method = "HTTP", "_OTHER"
		a.text(semconv.HTTPRequestMethodOriginalKey, b.Method)
	}
	a.text(semconv.HTTPRequestMethodKey, method)
	host, port, err := net.SplitHostPort(b.Host)
	if err != nil {
		host = b.Host
	}
	a.text(semconv.ServerAddressKey, host)
	if n, err := strconv.Atoi(port); err == nil {
		a.number(semconv.ServerPortKey, n)
	}
	return name, a
}

func fail(s *tracepb.Span, kind string) {
	s.Status = &tracepb.Status{Code: tracepb.Status_STATUS_CODE_ERROR}
	(*attributes)(&s.Attributes).text(semconv.ErrorTypeKey, kind)
}

type attributes []*commonpb.KeyValue

// text adds a text, unless it is empty.
func (a *attributes) text(key attribute.Key, s string) {
	if s != "" {
		*a = append(*a, &commonpb.KeyValue{Key: string(key), Value: &commonpb.AnyValue{Value: &commonpb.AnyValue_StringValue{StringValue: s}}})
	}
}

func (a *attributes) number(key attribute.Key, n int) {
	*a = append(*a, &commonpb.KeyValue{Key: string(key), Value: &commonpb.AnyValue{Value: &commonpb.AnyValue_IntValue{IntValue: int64(n)}}})
}
