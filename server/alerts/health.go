package alerts

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// lossShown is how long a failover is an alert.
const lossShown = time.Hour

const strayWrites, missingData = "stray writes", "missing data"

// health gives each problem of the cluster's health a kind. A problem that it does not know is unwell.
// It comes last, because it leaves out what other alerts tell.
func (j *judge) health() {
	groups := map[api.Alert][]api.Health{}
	for _, p := range j.Health {
		switch what, name, _ := strings.Cut(p.About, " "); what {
		case "":
			if a, ok := j.ofInstance(p); ok {
				groups[a] = append(groups[a], p)
			}
		case "node":
			j.ofServer(name, p)
		case "service":
			j.ofService(name, p)
		case "job":
			service, job, _ := strings.Cut(name, "/")
			j.add(api.Alert{Kind: api.AlertJobFailed, Service: service, Problem: "job " + job, Since: p.Since}, "job %s has failed: %s", name, p.Reason)
		default:
			j.ofCluster(p)
		}
	}
	for a, all := range groups {
		first, state := all[0], "waits for a server"
		if a.Kind == api.AlertUnwell {
			state = "is " + a.Problem
		}
		j.add(a, "%s:%s%s %s%s", first.Service, first.ID, andMore(len(all)), state, because(first.Reason))
	}
}

func andMore(count int) string {
	if count < 2 {
		return ""
	}
	return fmt.Sprintf(" (and %d more)", count-1)
}

func (j *judge) unwell(a api.Alert, p api.Health) {
	a.Kind, a.Problem, a.Since = api.AlertUnwell, cmp.Or(a.Problem, string(p.State)), p.Since
	j.add(a, "%s: %s%s", p.About, p.State, because(p.Reason))
}

// ofInstance returns the alert of its service that an instance counts for. The view is newer than p.
func (j *judge) ofInstance(p api.Health) (api.Alert, bool) {
	in, ok := j.View.Instance(api.Ref{Service: p.Service, ID: p.ID})
	if !ok {
		return api.Alert{}, false
	}
	waiting := api.Alert{Kind: api.AlertInstanceWaiting, Service: p.Service}
	other := api.Alert{Kind: api.AlertUnwell, Service: p.Service, Problem: cmp.Or(string(p.Trouble), string(p.State))}
	switch name, member := j.names[in.Node]; p.Trouble {
	case api.TroubleWaiting:
		return waiting, in.Node == ""
	case api.TroubleLost: // a member has server_down
		return waiting, in.Node != "" && !member
	case api.TroubleUnknown:
		behind := slices.ContainsFunc(j.Cluster.Members, func(m api.Member) bool { return m.Name == name && m.Behind != "" })
		_, failed := j.found[key{kind: api.AlertInstanceFailed, service: p.Service, id: p.ID}]
		return other, j.Cluster.Leader != "" && unreported(in) && !j.down[in.Node] && !behind && !failed
	case "":
		return other, !slices.Contains([]api.State{api.StateFailed, api.StateBackoff, api.StateUnhealthy}, p.State)
	default:
		return other, true
	}
}

func (j *judge) ofServer(name string, p api.Health) {
	switch {
	case p.State == api.State(api.NodeDown), p.State == api.State(api.NodeLeft), p.Trouble == api.TroubleUnknown: // see servers
	case strings.Contains(p.Reason, "disk is full"), strings.Contains(p.Reason, "must stay free"):
		j.add(api.Alert{Kind: api.AlertDiskFull, Node: name}, "server %s lacks space: %s", name, p.Reason)
	default:
		j.unwell(api.Alert{Node: name}, p)
	}
}

func (j *judge) ofService(name string, p api.Health) {
	switch p.State {
	case api.State(api.RolloutHalted), "lost data", "lost writes": // see rollout and failovers
	case "waiting": // for a server that is down
	case "old replica", "few replicas", "bad replica":
		j.add(api.Alert{Kind: api.AlertReplicaOld, Service: name}, "%s", p.Reason)
	case strayWrites, missingData:
		j.add(api.Alert{Kind: api.AlertDataLost, Service: name, Problem: string(p.State)}, "%s", p.Reason)
	default:
		j.unwell(api.Alert{Service: name}, p)
	}
}

func (j *judge) ofCluster(p api.Health) {
	backup := api.Alert{Kind: api.AlertBackupOld, Since: p.Since}
	switch problem := problemOf(p.About, p.State); problem {
	case "cluster leaderless", "cluster at risk": // see servers
	case "backup failed":
		j.add(backup, "the last backup has failed: %s", p.Reason)
	case "backup late", "backup damaged":
		j.add(backup, "%s", p.Reason)
	default:
		if host, ok := strings.CutPrefix(p.About, "certificate "); !ok || !j.ending[host] {
			j.unwell(api.Alert{Problem: problem}, p)
		}
	}
}

func problemOf(about string, state api.State) string { return about + " " + string(state) }

// failovers has one alert for each service and lost server. It names the instance that has lost most.
func (j *judge) failovers() {
	loss := func(r *api.Replica) int {
		switch {
		case r.Failover.Empty():
			return 2
		case r.Failover.Overdue:
			return 1
		}
		return 0
	}
	groups := map[api.Alert][]*api.Replica{}
	for r := range j.View.Replicas() {
		if f := r.Failover; f != nil && j.Now.Sub(f.At) < lossShown {
			a := api.Alert{Kind: api.AlertDataLost, Service: r.Service, Problem: "failover from " + cmp.Or(f.From, "a removed server")}
			groups[a] = append(groups[a], r)
		}
	}
	for a, all := range groups {
		a.Since = slices.MinFunc(all, func(a, b *api.Replica) int { return a.Failover.At.Compare(b.Failover.At) }).Failover.At
		r, cure := slices.MaxFunc(all, func(a, b *api.Replica) int { return loss(a) - loss(b) }), ""
		if r.Failover.Empty() {
			cure = j.View.OrRestore(r.Ref(), r.Failover.At)
		}
		j.add(a, "%s%s %s%s", r.Ref(), andMore(len(all)), r.Failover, cure)
	}
}

func (j *judge) overdue() {
	for r := range j.View.Replicas() {
		if !r.Overdue {
			continue
		}
		if in, ok := j.View.Instance(r.Ref()); ok && !j.down[in.Node] {
			j.add(api.Alert{Kind: api.AlertReplicaOld, Service: r.Service}, "the replica of %s is overdue", r.Ref())
		}
	}
}
