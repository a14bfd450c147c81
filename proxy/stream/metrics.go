package stream

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
)

// Reason says why a connection has not become a stream.
type Reason string

// The reasons.
const (
	ReasonAll         Reason = "all"         // the server has too many
	ReasonClient      Reason = "client"      // the client has too many
	ReasonUnknown     Reason = "unknown"     // its name leads to no instance
	ReasonGuard       Reason = "guard"       // a guard keeps it out
	ReasonHandshake   Reason = "handshake"   // it has not finished its TLS handshake
	ReasonUnavailable Reason = "unavailable" // no instance has taken it
)

// fromPeers is the service label of streams that another server passes on, and counts by service.
const fromPeers = "(from peers)"

var (
	descOpen  = prometheus.NewDesc("tenement_tcp_connections", "TCP connections that are carried to instances now.", []string{"service"}, nil)
	descTotal = prometheus.NewDesc("tenement_tcp_connections_total", "TCP connections that have reached an instance.", []string{"service"}, nil)
	descBytes = prometheus.NewDesc("tenement_tcp_bytes_total", "Bytes of TCP connections, in to instances and out of them.", []string{"service", "direction"}, nil)
)

// tally counts the streams of a service.
type tally struct {
	open  int // guarded by Set.mu
	total atomic.Uint64
	bytes [2]atomic.Uint64
}

func newRefused() *prometheus.CounterVec {
	refused := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "tenement_tcp_refused_total", Help: "TCP connections that have reached no instance, by reason.",
	}, []string{"reason"})
	for _, r := range []Reason{ReasonAll, ReasonClient, ReasonUnknown, ReasonGuard, ReasonHandshake, ReasonUnavailable} {
		refused.WithLabelValues(string(r))
	}
	return refused
}

// Refused counts a connection that has not become a stream.
func (s *Set) Refused(r Reason) { s.refused.WithLabelValues(string(r)).Inc() }

// tallyOf needs mu.
func (s *Set) tallyOf(info Info) *tally {
	service := info.Instance.Service
	if info.Client.Node != "" {
		service = fromPeers
	}
	if s.tallies[service] == nil {
		s.forgetTallies()
		s.tallies[service] = new(tally)
	}
	return s.tallies[service]
}

// forgetTallies drops the figures of deleted services. It needs mu.
func (s *Set) forgetTallies() {
	for service, t := range s.tallies {
		if t.open == 0 && service != fromPeers && s.node != nil && !s.node.HasService(service) {
			delete(s.tallies, service)
		}
	}
}

// Describe implements prometheus.Collector.
func (s *Set) Describe(ch chan<- *prometheus.Desc) {
	ch <- descOpen
	ch <- descTotal
	ch <- descBytes
	s.refused.Describe(ch)
}

// Collect implements prometheus.Collector.
func (s *Set) Collect(ch chan<- prometheus.Metric) {
	s.refused.Collect(ch)
	var all []prometheus.Metric
	s.mu.Lock()
	s.tallyOf(Info{Client: Client{Node: fromPeers}}) // so that the metrics exist from the start
	s.forgetTallies()
	for service, t := range s.tallies {
		all = append(all,
			prometheus.MustNewConstMetric(descOpen, prometheus.GaugeValue, float64(t.open), service),
			prometheus.MustNewConstMetric(descTotal, prometheus.CounterValue, float64(t.total.Load()), service),
			prometheus.MustNewConstMetric(descBytes, prometheus.CounterValue, float64(t.bytes[toProgram].Load()), service, "in"),
			prometheus.MustNewConstMetric(descBytes, prometheus.CounterValue, float64(t.bytes[toClient].Load()), service, "out"))
	}
	s.mu.Unlock()
	for _, m := range all {
		ch <- m
	}
}
