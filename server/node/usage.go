package node

import (
	"context"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/server/peering"
	"github.com/tenement-fleet/tenement/server/usage"
)

// gauges are the parts that know what is used.
type gauges struct {
	sizes   *usage.Sizes
	meter   *usage.Meter
	cluster *usage.Cluster
}

func (n *Node) usageView() usage.View { return n.consensus.View() }

// openUsage needs the agent and the router.
func (n *Node) openUsage() {
	groups, _ := n.able.Limits.(usage.Groups)
	n.usage.meter = usage.NewMeter(usage.Config{
		DataDir: n.cfg.DataDir, View: n.usageView, Router: n.router, PIDs: n.agent.PIDs, Groups: groups,
		Sizes: n.usage.sizes, CertificateEnds: n.certificateEnds, Now: n.now, File: n.path("usage"), Logger: n.log,
	})
	n.onClose(func() error { n.usage.meter.Save(); return nil })
	n.usage.cluster = usage.NewCluster(n.consensus.ID(), n.usageView, meters{n}, n.now)
}

// measureSizes measures the data of this node's instances until ctx ends.
func (n *Node) measureSizes(ctx context.Context) {
	n.usage.sizes.Run(ctx, usage.SizesConfig{Node: n.consensus.ID(), View: n.usageView, Stirred: n.agent.TakeStirred, Measure: n.storage.Usage})
}

// clusterUsage asks all nodes what they use. An id narrows it to the instances with that id.
func (n *Node) clusterUsage(ctx context.Context, id string) api.Usage {
	return n.usage.cluster.Usage(ctx, id)
}

// selectUsage is clusterUsage with only the instances that keep accepts.
func (n *Node) selectUsage(ctx context.Context, keep func(api.InstanceUsage) bool) api.Usage {
	return n.usage.cluster.Select(ctx, keep)
}

func (n *Node) certificateEnds() (first time.Time) {
	if n.cfg.TLSPort == 0 {
		return first
	}
	for _, c := range n.certificates.Status().Certificates {
		if c.Source != api.CertificateCluster && !c.NotAfter.IsZero() && (first.IsZero() || c.NotAfter.Before(first)) {
			first = c.NotAfter
		}
	}
	return first
}

// meters implements usage.Nodes and storage.Sleepers.
type meters struct{ *Node }

// Report implements usage.Nodes.
func (n meters) Report(ctx context.Context, node string, since usage.Cursor) (usage.Report, error) {
	return peering.UsageNow.At(ctx, n.calls, node, since)
}

// Past implements usage.Nodes.
func (n meters) Past(ctx context.Context, node string, q api.SeriesQuery) (usage.Past, error) {
	return peering.UsagePast.At(ctx, n.calls, node, q)
}

// Size implements storage.Sleepers.
func (n meters) Size(ref api.Ref) (api.Size, bool) {
	used, current := n.usage.sizes.Want(ref)
	return used, current && !n.agent.Stirred(ref)
}
