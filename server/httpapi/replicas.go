package httpapi

import (
	"iter"
	"slices"

	"github.com/tenement-fleet/tenement/api"
)

// replicaView is a [View] that knows replicas.
type replicaView interface {
	Replicas() iter.Seq[*api.Replica]
	ReplicaAt(*api.Instance) string
	WaitsFor(*api.Instance, *api.Node) string
}

func (s *Server) listReplicas(c *call) (list[*api.Replica], error) {
	all := slices.Values([]*api.Replica(nil))
	if v, ok := c.view.(replicaView); ok {
		all = v.Replicas()
	}
	return list[*api.Replica](all), nil
}

// failsOver reports whether an instance is about to leave the lost node n for a replica.
func failsOver(view View, svc *api.Service, i *api.Instance, n *api.Node) bool {
	v, ok := view.(replicaView)
	return ok && n.Status == api.NodeDown && svc.Disconnect() != api.DisconnectKeep && v.ReplicaAt(i) != ""
}

func waitsForData(view View, i *api.Instance, n *api.Node) string {
	if v, ok := view.(replicaView); ok {
		return v.WaitsFor(i, n)
	}
	return api.WaitsFor(n)
}
