package schedule

import (
	"fmt"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
)

// revisions is a [View] that knows which revision of its service an instance runs.
type revisions interface {
	ServiceOf(i *api.Instance) (*api.Service, bool)
}

var _ revisions = (*state.View)(nil)

// portsOf returns the fixed ports that an instance of s reserves on its node. During a rollout it
// also reserves the port of the promoted revision, which it runs or may get back.
func portsOf(v View, s *api.Service) []int {
	var ports []int
	if s.NodePort() != 0 {
		ports = append(ports, s.NodePort())
	}
	if s.Rollout == nil {
		return ports
	}
	if o, ok := v.(*supposed); ok {
		v = o.View
	}
	if r, ok := v.(revisions); ok {
		if old, ok := r.ServiceOf(&api.Instance{Service: s.Name}); ok && old.NodePort() != 0 && old.NodePort() != s.NodePort() {
			ports = append(ports, old.NodePort())
		}
	}
	return ports
}

// nodePort is a fixed port on the node with that id.
type nodePort struct {
	node string
	port int
}

// portClash returns a remark for an instance that shares its node and its port with another one,
// else "". That happens when a service gets a port after its instances were placed.
func (p *planner) portClash(s *api.Service, i *api.Instance) string {
	if s.NodePort() == 0 {
		return ""
	}
	if p.why.ports == nil {
		p.why.ports = map[nodePort]int{}
		for other := range p.view.Instances("") {
			if its, ok := p.view.Service(other.Service); ok && its.NodePort() != 0 {
				p.why.ports[nodePort{other.Node, its.NodePort()}]++
			}
		}
	}
	if n := p.why.ports[nodePort{i.Node, s.NodePort()}]; n > 1 {
		return fmt.Sprintf("; %d instances there need port %d, and only one can run", n, s.NodePort())
	}
	return ""
}
