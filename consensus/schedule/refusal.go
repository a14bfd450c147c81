package schedule

import (
	"slices"
	"strconv"
	"strings"

	"github.com/tenement-fleet/tenement/api"
)

// reason is why a node does not take an instance; zero means that it does. Where several
// reasons hold, the first in the order of the kinds counts.
type reason struct {
	kind  kind
	index uint8 // of the constraint, the limit, the port, or the service to keep away from
}

type kind uint8

const (
	none kind = iota
	down
	left
	shuttingDown
	draining
	behind
	cordoned
	pinnedElsewhere
	isolation
	noImages
	noNetwork
	noLimit
	constraint
	unfit
	antiAffinity
	avoided
	portTaken
	noMemory
	noCPU
	noStorage
)

// texts are the reasons in words. Those of the kinds that say more begin with them.
var texts = [...]string{
	down:            "down",
	left:            "left",
	shuttingDown:    string(ShuttingDown),
	draining:        "draining",
	behind:          "behind",
	cordoned:        "cordoned",
	pinnedElsewhere: "pinned to another",
	isolation:       "isolation ",
	noImages:        "no support for images, which need a ten that runs as root",
	noNetwork:       "no private networks",
	noLimit:         "can't enforce ",
	unfit:           "can't execute it",
	antiAffinity:    "anti-affinity with ",
	avoided:         "anti-affinity of another service",
	portTaken:       "another instance has port ",
	noMemory:        "memory",
	noCPU:           "cpu",
	noStorage:       "storage",
}

// text returns the reason in words.
func (r reason) text(g *group) string {
	more := ""
	switch r.kind {
	case isolation:
		more = string(g.service.Isolation)
	case noLimit:
		more = g.service.HardLimits()[r.index]
	case constraint:
		more = string(g.rules.Constraints[r.index])
	case portTaken:
		more = strconv.Itoa(g.ports[r.index])
	case antiAffinity:
		more = g.rules.AntiAffinity[r.index]
	}
	return texts[r.kind] + more
}

// refusal returns why node n does not take an instance of b.
func (p *planner) refusal(b *batch, n int32) reason {
	node := &p.nodes[n]
	r := b.group.class.reasons[n]
	switch {
	case b.pin == "" || r.kind == down || r.kind == left || r.kind == shuttingDown || r.kind == draining || r.kind == behind:
	case b.pin != node.ID:
		return reason{kind: pinnedElsewhere}
	case r.kind == cordoned: // a pin beats a cordon
		r = unsuited(node.Node, b.group.service, b.group.class.holds)
	}
	if r.kind != none {
		return r
	}
	return p.crowded(b, n)
}

// crowded returns why a suitable node does not take an instance of b, given what is on it by
// now.
func (p *planner) crowded(b *batch, n int32) reason {
	g := b.group
	if b.unfit != "" && strings.Contains(b.unfit, " "+p.nodes[n].ID+" ") {
		return reason{kind: unfit}
	}
	for i, c := range g.away {
		if c[n] > 0 {
			return reason{kind: antiAffinity, index: uint8(i)}
		}
	}
	if len(g.avoiders) > 0 && g.avoiders[n] > 0 {
		return reason{kind: avoided}
	}
	for i, port := range g.ports {
		if p.ports[port][n] > 0 {
			return reason{kind: portTaken, index: uint8(i)}
		}
	}
	return p.nodes[n].room(b.need())
}

// unsuited returns why a node can never take an instance of a service; holds are the service's
// constraints.
func unsuited(n *api.Node, s *api.Service, holds []func(*api.Node) bool) reason {
	works := func(level api.Isolation) bool { return slices.Contains(n.Isolations, level) }
	if len(n.Isolations) > 0 && !works(s.Isolation) && !slices.ContainsFunc(s.IsolationFallbacks, works) {
		return reason{kind: isolation}
	}
	if len(n.Lacks) > 0 {
		if _, lacks := n.Lacks[api.LacksImages]; lacks && s.Image != "" {
			return reason{kind: noImages}
		}
		if _, lacks := n.Lacks[api.LacksNetwork]; lacks && s.Network == api.NetworkPrivate {
			return reason{kind: noNetwork}
		}
		for i, field := range s.HardLimits() {
			if _, lacks := n.Lacks[field]; lacks {
				return reason{kind: noLimit, index: uint8(i)}
			}
		}
	}
	for i, hold := range holds {
		if !hold(n) {
			return reason{kind: constraint, index: uint8(i)}
		}
	}
	return reason{}
}
