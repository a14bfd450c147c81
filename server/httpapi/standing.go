package httpapi

import (
	"fmt"
	"sync"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// forgivenSilence is how long an instance may go without a report before its answer says so. An
// election, a placement and the first report take less.
const forgivenSilence = 5 * time.Second

// current returns the instance with the newest that is known of it: for one on this node what the
// node has observed, which the cluster learns with the next batch of reports; for others the
// trouble they are in. It leaves out the secrets, and changes a copy.
func (s *Server) current(i *api.Instance) *api.Instance {
	i = i.Redacted()
	if i.Node == s.cfg.NodeID {
		if o, ok := s.cfg.Runtime.Observed(i.Ref()); ok && o.Generation == i.Generation {
			c := *i
			c.Observed = &o
			if why := s.awaitedData(&c); why != "" {
				o.Trouble, o.Reason = api.TroubleLost, why
			}
			return &c
		}
	}
	trouble, why := s.trouble(i)
	if trouble == "" {
		return i
	}
	c := *i
	o := api.Observed{State: i.State(), Generation: i.Generation}
	if i.Observed != nil {
		o = *i.Observed
	}
	if trouble == api.TroubleWaiting { // the last report is of another node
		o = api.Observed{State: api.StatePending, Generation: i.Generation}
	}
	o.Trouble, o.Reason, o.Healthy = trouble, why, false
	c.Observed = &o
	return &c
}

// trouble says why an instance is not as its state says: a word and a reason.
func (s *Server) trouble(i *api.Instance) (api.Trouble, string) {
	if i.Node == "" {
		if i.Desired != api.DesiredRunning {
			return "", ""
		}
		why := s.unplaced.why(s, i)
		if why == "" {
			return "", ""
		}
		return api.TroubleWaiting, why
	}
	on := i.Node
	if i.Previous != nil { // this node serves until the new one does
		on = i.Previous.Node
	}
	v := s.cfg.Cluster.View()
	n, known := v.Node(on)
	svc, _ := v.Service(i.Service)
	switch {
	case !known:
		return api.TroubleLost, "its node is gone"
	case !n.Reachable() && svc != nil && i.DataAt() == n.ID && i.BoundToData(svc) && !failsOver(v, svc, i, n):
		return api.TroubleLost, waitsForData(v, i, n)
	case !n.Reachable():
		why := fmt.Sprintf("its node %s is %s", n.Name, n.Status)
		if n.StatusReason != "" {
			why += ": " + n.StatusReason
		}
		return api.TroubleLost, why
	}
	if why := s.awaitedData(i); why != "" {
		return api.TroubleLost, why
	}
	asOf, stale := s.cfg.Stale()
	switch {
	case i.Previous == nil && i.Observed != nil && i.Observed.Generation != i.Generation:
		return api.TroubleUnknown, "its node " + n.Name + " has not told of it yet"
	case !stale || on == s.cfg.NodeID || s.cfg.Now().Sub(asOf) < forgivenSilence:
		return "", ""
	case asOf.IsZero():
		return api.TroubleUnknown, "there is no leader, and nothing was heard of its node " + n.Name
	default:
		return api.TroubleUnknown, "there is no leader, and nothing was heard of its node " + n.Name + " since " + asOf.UTC().Format(time.RFC3339)
	}
}

// awaitedData says why the data of an instance at rest can't come from its former node; "" if they can.
// An instance that tries to start reports that itself.
func (s *Server) awaitedData(i *api.Instance) string {
	if state := i.State(); i.DataAt() == i.Node || state != api.StateAsleep && state != api.StateStopped {
		return ""
	}
	v := s.cfg.Cluster.View()
	n, member := v.Node(i.DataNode)
	switch svc, known := v.Service(i.Service); {
	case !member || !known:
		return ""
	case i.AwaitsHandover(n):
		return api.WaitsForHandover(n)
	case !n.Reachable() && i.BoundToData(svc) && !failsOver(v, svc, i, n):
		return waitsForData(v, i, n)
	default:
		return ""
	}
}

// unplaced remembers why instances are on no node. A plan tells, and takes too long to make one for
// each instance.
type unplaced struct {
	mu  sync.Mutex
	at  time.Time
	all map[api.Ref]string
}

// planAgain is the pause between two plans.
const planAgain = time.Second

// why says why an instance is on no node; "" when it is about to get one.
func (n *unplaced) why(s *Server, i *api.Instance) string {
	now := s.cfg.Now()
	if now.Sub(i.CreatedAt) < planAgain {
		return ""
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.all == nil || now.Sub(n.at) >= planAgain {
		n.all, n.at = map[api.Ref]string{}, now
		if plan, err := s.cfg.Members.Plan(s.closing, api.PlanRequest{}); err == nil {
			for at := range plan.Changes {
				if d := &plan.Changes[at]; d.Node == "" {
					n.all[d.Ref] = d.Why()
				}
			}
		}
	}
	return n.all[i.Ref()]
}
