package node

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus"
	"github.com/tenement-fleet/tenement/consensus/secret"
	"github.com/tenement-fleet/tenement/proxy/route"
	"github.com/tenement-fleet/tenement/proxy/stream"
	"github.com/tenement-fleet/tenement/runtime/health"
	"github.com/tenement-fleet/tenement/server/auth"
	"github.com/tenement-fleet/tenement/server/httpapi"
	"github.com/tenement-fleet/tenement/server/machine"
)

// cluster implements httpapi.Cluster.
type cluster struct {
	*consensus.Node
	able machine.Abilities
	keys *secret.Keyring // seals the secrets of instances

	ports []string // this server's own
}

// View implements httpapi.Cluster.
func (c cluster) View() httpapi.View { return listed{c.Node.View()} }

// PutService refuses a service that no node can run, before anything is stored.
func (c cluster) PutService(ctx context.Context, s *api.Service, ifMatch *uint64) (*api.Service, error) {
	if err := c.checkRunnable(s); err != nil {
		return nil, err
	}
	return c.Node.PutService(ctx, s, ifMatch)
}

// checkRunnable returns an error if no node can run a service.
func (c cluster) checkRunnable(s *api.Service) error {
	if err := c.checkListen(s); err != nil {
		return err
	}
	err := c.able.Check(s)
	if err != nil && c.runsElsewhere(s) {
		return nil
	}
	return err
}

// runsElsewhere reports whether another node can run a service.
func (c cluster) runsElsewhere(s *api.Service) bool {
	for n := range c.Node.View().Nodes() {
		if n.ID != c.ID() && (machine.Abilities{Levels: n.Isolations, Lacks: n.Lacks}).Check(s) == nil {
			return true
		}
	}
	return false
}

// specs implements agent.Specs: this node's share of the state.
type specs struct {
	*consensus.Node
	lease *lease
	keys  *secret.Keyring // opens the secrets of instances
}

func (n *Node) specs() specs { return specs{n.consensus, n.lease, n.peers.Keyring} }

// Assignment implements agent.Specs.
func (s specs) Assignment(ref api.Ref) (api.Assignment, bool) {
	v := s.View()
	in, ok := v.Instance(ref)
	if !ok {
		return api.Assignment{}, false
	}
	svc, ok := v.ServiceOf(in)
	if !ok {
		return api.Assignment{}, false
	}
	return s.assignmentOf(in, svc)
}

// Assigned implements agent.Specs.
func (s specs) Assigned(yield func(api.Assignment) bool) {
	v := s.View()
	offer := func(in *api.Instance) bool {
		svc, ok := v.ServiceOf(in)
		if !ok {
			return true
		}
		a, ok := s.assignmentOf(in, svc)
		return !ok || yield(a)
	}
	for in := range v.InstancesOn(s.ID()) {
		if !offer(in) {
			return
		}
	}
	for in := range v.Moving() {
		if in.Node != s.ID() && !offer(in) {
			return
		}
	}
}

// assignmentOf returns this node's duty for an instance, if any. The node owns the instance, or serves
// it until the new owner does.
func (s specs) assignmentOf(in *api.Instance, svc *api.Service) (api.Assignment, bool) {
	leaving := false
	if in.Node != s.ID() {
		if in.Previous == nil || in.Previous.Node != s.ID() {
			return api.Assignment{}, false
		}
		before := *in
		before.Node, before.Generation, before.Previous = in.Previous.Node, in.Previous.Generation, nil
		before.DataNode, before.Ending, before.Observed = "", nil, nil // the other node's
		in, leaving = &before, true
	}
	svc, incomplete := withSettings(s.keys, in, svc)
	fenced := svc.Disconnect() == api.DisconnectStop && !s.lease.held()
	if fenced {
		// Cut off: another node may start it soon.
		quick := *svc
		quick.StopTimeout = min(quick.StopTimeout, api.Duration(leaseGrace))
		svc = &quick
	}
	return api.Assignment{Instance: in, Service: svc, Fenced: fenced, Leaving: leaving, Incomplete: incomplete}, true
}

// Exists implements agent.Specs.
func (s specs) Exists(ref api.Ref) bool {
	_, ok := s.View().Instance(ref)
	return ok
}

// eachLeased calls f with every instance here that needs a lease.
func (s specs) eachLeased(f func(api.Ref)) {
	for a := range s.Assigned {
		if a.Service.Disconnect() == api.DisconnectStop {
			f(a.Instance.Ref())
		}
	}
}

// checks tells a busy program from one that hangs. Many Python servers handle one request at a time,
// and a slow upload can block them for minutes.
type checks struct {
	*health.Checker
	router *route.Router
}

// Check implements agent.Checker.
func (c checks) Check(ctx context.Context, ref api.Ref, ep api.Endpoint, path string) error {
	moved, ended := c.router.Progress(ref)
	err := c.Checker.Check(ctx, ref, ep, path)
	if errors.Is(err, health.ErrNoAnswer) {
		if now, last := c.router.Progress(ref); now != moved && last == ended {
			return nil // an earlier request still makes progress
		}
	}
	return err
}

// hindrance names a full quota or a throttled log of an instance, and the cure.
func (n *Node) hindrance(ref api.Ref) string {
	var out []string
	if raised := n.storage.Waiting(ref); raised > 0 {
		out = append(out, fmt.Sprintf("its storage quota of %s waits for its next start, as this server can't enlarge a mounted image: restart it", raised))
	} else if quota := n.storage.Full(ref); quota > 0 {
		out = append(out, fmt.Sprintf("it has used all of its storage quota of %s and can store nothing more: "+
			"have it delete something, or raise storage_quota_mb", quota))
	}
	if n.logs.HeldBack(ref) {
		out = append(out, "it prints more than its log takes, and waits whenever it prints: have it print less")
	}
	return strings.Join(out, "; ")
}

// gate implements agent.Gate. An instance with requests in an earlier server is not idle.
type gate struct {
	*route.Router
	uncounted func(api.Ref) bool
	streams   *stream.Set
}

// TryClose implements agent.Gate.
func (g gate) TryClose(ref api.Ref, idle time.Duration) (wait time.Duration, closed bool) {
	if g.uncounted(ref) {
		return min(idle, time.Second), false
	}
	return g.Router.TryClose(ref, idle)
}

// asNode makes this node the actor of a context's writes.
func asNode(ctx context.Context, node *consensus.Node) context.Context {
	return consensus.WithActor(ctx, consensus.Actor{Node: node.ID(), Name: actorName(ctx)})
}

// asCaller makes the sender of an API request the actor of a context's writes.
func (n *Node) asCaller(ctx context.Context, p auth.Principal) context.Context {
	actor := consensus.Actor{TokenID: p.TokenID, Role: p.Role, Tenant: p.Tenant, Name: n.nameOf(p)}
	if p.Local {
		actor.Node = n.consensus.ID()
	}
	return consensus.WithActor(ctx, actor)
}

// routeWait bounds how long an answer to a write waits for the routing table.
const routeWait = time.Second

// awaitRouting waits until the routing table has reached an index. A timeout is no error: the write is
// committed, and the table will follow.
func (n *Node) awaitRouting(ctx context.Context, index uint64) {
	ctx, cancel := context.WithTimeout(ctx, routeWait)
	defer cancel()
	_ = n.pump.waitFor(ctx, index)
}
