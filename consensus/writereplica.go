package consensus

import (
	"context"

	"github.com/tenement-fleet/tenement/consensus/state"
)

// ReportReplicas sends this node's reports. The state shows afterwards which of them took effect.
func (n *Node) ReportReplicas(ctx context.Context, reports []state.ReplicaReport) error {
	c := &state.ReportReplicas{Node: n.ID(), Reports: reports}
	return errorOf(n.submit(WithActor(ctx, Actor{Node: n.ID()}), &state.Command{ReportReplicas: c}))
}
