// Package traces sends requests as spans to an OpenTelemetry collector, over OTLP/HTTP.
//
// A request only notes times. One goroutine builds the spans afterwards and hands them to OpenTelemetry's
// exporter, which reads the OTEL_EXPORTER_OTLP_* variables for headers, TLS, compression and time-out.
// The SDK's tracer is not used: the next hop needs its parent's id before the span exists, and the SDK's
// batcher can't be cancelled.
package traces

import (
	"context"
	"fmt"
	"log/slog"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	commonpb "go.opentelemetry.io/proto/otlp/common/v1"
	resourcepb "go.opentelemetry.io/proto/otlp/resource/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"golang.org/x/time/rate"

	"github.com/tenement-fleet/tenement/proxy/visit"
)

// The bounds of sending.
const (
	maxQueued  = 2048 // requests
	maxBatch   = 256  // requests
	batchDelay = time.Second
	retryPause = 250 * time.Millisecond
	retryTime  = 2 * time.Second
	closeWait  = 250 * time.Millisecond
	logEvery   = 5 * time.Minute
)

// Config configures [Open]. Logger and Registerer must be set.
type Config struct {
	Endpoint string // the whole URL
	Sampling
	Node, NodeID, Version string
	Logger                *slog.Logger
	Registerer            prometheus.Registerer
}

// Tracer implements [visit.Tracer].
type Tracer struct {
	sampler
	starts

	cfg      Config
	client   otlptrace.Client
	resource *resourcepb.Resource
	queue    chan *visit.Visit
	sent     prometheus.Counter
	dropped  *prometheus.CounterVec
	failures rate.Sometimes

	closing, done chan struct{}
	cancel        context.CancelFunc
}

// Open returns a Tracer. It does not wait for the collector. Close ends the Tracer.
func Open(ctx context.Context, cfg Config) (*Tracer, error) {
	t := &Tracer{
		cfg: cfg, resource: describe(cfg), queue: make(chan *visit.Visit, maxQueued),
		failures: rate.Sometimes{Interval: logEvery}, closing: make(chan struct{}), done: make(chan struct{}),
		client: otlptracehttp.NewClient(otlptracehttp.WithEndpointURL(cfg.Endpoint), otlptracehttp.WithRetry(otlptracehttp.RetryConfig{
			Enabled: true, InitialInterval: retryPause, MaxInterval: retryTime, MaxElapsedTime: retryTime,
		})),
		sent: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "tenement_traces_sent_total", Help: "Traced requests whose spans the collector has taken.",
		}),
		dropped: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "tenement_traces_dropped_total", Help: "Requests whose spans were wanted and did not reach the collector.",
		}, []string{"reason"}),
	}
	t.Sampling, t.limited = cfg.Sampling, t.dropped.WithLabelValues("limit")
	t.dropped.WithLabelValues("queue")
	t.dropped.WithLabelValues("collector")
	for _, c := range []prometheus.Collector{t.sent, t.dropped} {
		if err := cfg.Registerer.Register(c); err != nil {
			return nil, fmt.Errorf("register metrics of traces: %w", err)
		}
	}
	if err := t.client.Start(ctx); err != nil {
		return nil, fmt.Errorf("send traces to %s: %w", cfg.Endpoint, err)
	}
	ctx, t.cancel = context.WithCancel(context.WithoutCancel(ctx))
	go t.run(ctx)
	return t, nil
}

// Record implements [visit.Tracer]. It drops the request if too many wait for the collector.
func (t *Tracer) Record(v *visit.Visit) {
	select {
	case t.queue <- trimmed(v):
	default:
		t.dropped.WithLabelValues("queue").Inc()
	}
}

// Close sends what is queued, for a quarter of a second at most.
func (t *Tracer) Close() {
	close(t.closing)
	limit := time.AfterFunc(closeWait, t.cancel)
	<-t.done
	limit.Stop()
	t.cancel()
}

func (t *Tracer) run(ctx context.Context) {
	defer close(t.done)
	for ctx.Err() == nil {
		batch := t.gather()
		if len(batch) == 0 {
			return
		}
		t.send(ctx, batch)
	}
}

// gather waits for a request, and then briefly for more. It returns none once the Tracer is closed and
// its queue is empty.
func (t *Tracer) gather() (batch []*visit.Visit) {
	var due <-chan time.Time
	for len(batch) < maxBatch {
		select {
		case v := <-t.queue:
			if batch = append(batch, v); due == nil {
				due = time.After(batchDelay)
			}
		case <-due:
			return batch
		case <-t.closing:
			if len(t.queue) == 0 {
				return batch
			}
		}
	}
	return batch
}

func (t *Tracer) send(ctx context.Context, batch []*visit.Visit) {
	scope := &tracepb.ScopeSpans{Scope: &commonpb.InstrumentationScope{Name: scopeName, Version: t.cfg.Version}, SchemaUrl: schemaURL}
	for _, v := range batch {
		scope.Spans = appendSpans(scope.Spans, v)
	}
	err := t.client.UploadTraces(ctx, []*tracepb.ResourceSpans{{Resource: t.resource, ScopeSpans: []*tracepb.ScopeSpans{scope}}})
	if err == nil {
		t.sent.Add(float64(len(batch)))
		return
	}
	t.failures.Do(func() {
		t.cfg.Logger.Warn("traces are dropped: the collector does not take them", "endpoint", t.cfg.Endpoint, "error", masked(err.Error()))
	})
	t.dropped.WithLabelValues("collector").Add(float64(len(batch)))
}

// masked shortens an error and removes the values of the exporter's headers. The error quotes the
// collector's answer, which may repeat a wrong key.
func masked(text string) string {
	const shortest = 6 // a shorter word is no secret, and would match anywhere
	for entry := range strings.SplitSeq(os.Getenv("OTEL_EXPORTER_OTLP_HEADERS")+","+os.Getenv("OTEL_EXPORTER_OTLP_TRACES_HEADERS"), ",") {
		_, value, _ := strings.Cut(entry, "=")
		value, _ = url.PathUnescape(value) // the exporter leaves out what it can't decode
		for word := range strings.FieldsSeq(value) {
			if len(word) >= shortest {
				text = strings.ReplaceAll(text, word, "***")
			}
		}
	}
	return clean(text, maxText)
}
