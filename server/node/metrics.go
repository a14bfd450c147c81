package node

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	dto "github.com/prometheus/client_model/go"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/server/peering"
	"github.com/tenement-fleet/tenement/server/peers"
	"github.com/tenement-fleet/tenement/server/scrape"
)

// metricsWait is a little more than a node takes to scrape its instances.
const metricsWait = 7 * time.Second

// programMetrics implements httpapi.ProgramMetrics.
type programMetrics struct {
	*scrape.Exporter
	calls *peering.Cluster
}

func (n *Node) openMetrics() programMetrics {
	own := func() []*dto.MetricFamily {
		families, _ := n.registry.Gather() // what could be gathered
		return families
	}
	n.exporter = scrape.New(scrape.Config{
		Targets: n.scrapeTargets, Endpoint: n.acceptsAt, Own: own, Node: peers.NodeName(n.cfg), Domain: n.cfg.Domain, Now: n.now,
		File: n.path("pushed"), Logger: n.log,
	})
	n.onClose(func() error { n.saving.Go(n.exporter.Close); return nil })
	return programMetrics{n.exporter, n.calls}
}

// scrapeTargets takes the path from the newest revision of a service, so a change needs no restart.
func (n *Node) scrapeTargets() (out []scrape.Target) {
	v := n.consensus.View()
	for in := range v.InstancesOn(n.consensus.ID()) {
		if svc, ok := v.Service(in.Service); ok && svc.Metrics != "" {
			if _, awake := n.acceptsAt(in.Ref()); awake {
				out = append(out, scrape.Target{Ref: in.Ref(), Path: svc.Metrics})
			}
		}
	}
	return out
}

// acceptsAt asks the agent, because the state hears of a wake or a sleep later. An instance that is
// unhealthy counts: its metrics may say why.
func (n *Node) acceptsAt(ref api.Ref) (api.Endpoint, bool) {
	o, ok := n.agent.Observed(ref)
	if !ok || o.Endpoint == nil || !o.State.Serving() && o.State != api.StateUnhealthy {
		return api.Endpoint{}, false
	}
	return *o.Endpoint, true
}

// Sources returns what all nodes export, and an entry for each node that does not answer.
func (m programMetrics) Sources(ctx context.Context, only api.Ref) (out []api.MetricSource) {
	ctx, cancel := context.WithTimeout(ctx, metricsWait)
	defer cancel()
	var wg sync.WaitGroup
	wg.Go(func() { out = m.Exporter.Sources(ctx, only) })
	answers := peering.MetricSources.Gather(ctx, m.calls, peering.MetricsQuery{Service: only.Service, ID: only.ID})
	wg.Wait()
	for node := range m.calls.View().Nodes() {
		part, answered := answers[node.ID]
		if !answered && node.ID != m.calls.ID() {
			part = []api.MetricSource{{Node: node.Name, Error: "it does not answer, or runs an older ten"}}
		}
		out = append(out, part...)
	}
	slices.SortStableFunc(out, func(a, b api.MetricSource) int {
		return cmp.Or(cmp.Compare(a.Service, b.Service), cmp.Compare(a.ID, b.ID), cmp.Compare(a.Node, b.Node))
	})
	return out
}
