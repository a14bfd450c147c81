package names

import (
	"errors"

	"github.com/prometheus/client_golang/prometheus"
)

// The values of the metrics' labels.
const (
	lookupInternal  = "internal"
	lookupForwarded = "forwarded"
	lookupFailed    = "failed"

	refusedRule    = "not_allowed"
	refusedUnknown = "unknown"
	refusedLimit   = "too_many"
)

type metrics struct {
	lookups, refused *prometheus.CounterVec
	http, tcp        prometheus.Counter
}

func newMetrics(reg prometheus.Registerer) (*metrics, error) {
	var errs []error
	counter := func(name, help, label string, values ...string) *prometheus.CounterVec {
		v := prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, []string{label})
		for _, value := range values {
			v.WithLabelValues(value)
		}
		errs = append(errs, reg.Register(v))
		return v
	}
	calls := counter("tenement_calls_total", "HTTP requests and TCP connections of instances to internal names that were let through.", "protocol")
	return &metrics{
		http: calls.WithLabelValues("http"), tcp: calls.WithLabelValues("tcp"),
		refused: counter("tenement_calls_refused_total", "Lookups, requests and connections of instances to internal names that were refused.",
			"reason", refusedRule, refusedUnknown, refusedLimit),
		lookups: counter("tenement_name_lookups_total", "DNS questions from private networks: for an internal name, answered by the server's resolvers, or not answered by them.",
			"result", lookupInternal, lookupForwarded, lookupFailed),
	}, errors.Join(errs...)
}
