package node

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// originalMetrics keeps the dashboards of the original, single-server tenement working. Only live
// instances have series, so sleepers cost a monitoring system nothing.
type originalMetrics struct{ *Node }

var (
	upDesc       = prometheus.NewDesc("tenement_instances_up", "Instances on this node that accept connections.", nil, nil)
	requestsDesc = prometheus.NewDesc("tenement_requests_total", "Requests that an instance has answered.", []string{"process", "instance"}, nil)
	durationDesc = prometheus.NewDesc("tenement_request_duration_ms", "Time to the first byte of those answers.", []string{"process", "instance"}, nil)
	restartsDesc = prometheus.NewDesc("tenement_instance_restarts_total", "Restarts of an instance.", []string{"process", "id"}, nil)
)

// Describe implements prometheus.Collector.
func (originalMetrics) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{upDesc, requestsDesc, durationDesc, restartsDesc} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (n originalMetrics) Collect(ch chan<- prometheus.Metric) {
	up := 0
	for in := range n.consensus.View().InstancesOn(n.consensus.ID()) {
		if !in.State().Live() {
			continue
		}
		if in.Accepts() {
			up++
		}
		if requests, took := n.router.Served(in.Ref()); requests > 0 {
			ch <- prometheus.MustNewConstMetric(requestsDesc, prometheus.CounterValue, float64(requests), in.Service, in.ID)
			ch <- prometheus.MustNewConstHistogram(durationDesc, requests, float64(took)/float64(time.Millisecond), nil, in.Service, in.ID)
		}
		if restarts := in.Observed.Restarts; restarts > 0 {
			ch <- prometheus.MustNewConstMetric(restartsDesc, prometheus.CounterValue, float64(restarts), in.Service, in.ID)
		}
	}
	ch <- prometheus.MustNewConstMetric(upDesc, prometheus.GaugeValue, float64(up))
}
