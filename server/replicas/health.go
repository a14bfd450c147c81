package replicas

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/server/peering"
)

const (
	// lateAfter is how long a picture may be due before that is a problem.
	lateAfter = time.Minute
	// lossShown is how long a failover from an overdue replica is a problem.
	lossShown = time.Hour
)

// Describe and Collect export these, by service.
var (
	ageDesc = prometheus.NewDesc("tenement_replica_age_seconds",
		"The longest time for which an instance on this node may have had changes that no replica has.", []string{"service"}, nil)
	lackingDesc = prometheus.NewDesc("tenement_replicas_lacking",
		"Instances on this node whose replicas are too few or too old.", []string{"service"}, nil)
)

// AddTo adds an instance's replica and its age to what is known of its storage.
func (k *Keeper) AddTo(u *api.Storage, ref api.Ref) {
	v := k.cfg.State.View()
	u.Replica, _ = v.Replica(ref)
	in, _, ok := k.owned(v, ref)
	if !ok {
		return
	}
	u.Replica = new(recordOf(v, ref))
	k.mu.Lock()
	defer k.mu.Unlock()
	p, now := k.progressOf(v, in), k.cfg.Now()
	if k.observe(p, in); k.active(in) {
		p.fallBehind(now)
	}
	u.ReplicaAge = api.Duration(p.age(now))
}

// age is 0 only if the replica has everything.
func (p *progress) age(now time.Time) time.Duration {
	if p.behind.IsZero() {
		return 0
	}
	return max(time.Second, now.Sub(p.behind).Round(time.Second))
}

// summary is the state of one service's replicas on this node.
type summary struct {
	age     time.Duration
	lacking int
	first   api.Ref // of the lacking ones
	problem api.Health
}

func (k *Keeper) summaries() map[string]summary {
	k.mu.Lock()
	defer k.mu.Unlock()
	v, all := k.cfg.State.View(), map[string]summary{}
	candidates := len(k.candidates(v))
	for ref, p := range k.own {
		in, svc, ok := k.owned(v, ref)
		if !ok || !in.HasData(svc) {
			continue
		}
		s := all[ref.Service]
		s.age = max(s.age, p.age(k.cfg.Now()))
		if problem := k.problemOf(v, in, p, svc.StorageReplicas, candidates); problem.State != "" {
			if s.lacking++; s.lacking == 1 || ref.ID < s.first.ID {
				s.first, s.problem = ref, problem
			}
		}
		all[ref.Service] = s
	}
	return all
}

// problemOf says what is wrong with an instance's replicas, if anything. The caller holds mu.
func (k *Keeper) problemOf(v *state.View, in *api.Instance, p *progress, want, candidates int) api.Health {
	have := len(slices.DeleteFunc(v.Holders(in), func(n *api.Node) bool { return !n.Reachable() }))
	late := p.isLate(k.cfg.Now()) || recordOf(v, in.Ref()).Overdue
	why := "sending takes long"
	if p.err != nil {
		why = p.err.Error()
	} else if candidates < want {
		why = k.shortage(v).Error()
	}
	switch {
	case have < want && (late || candidates < want || p.err != nil):
		return api.Health{State: "few replicas", Reason: fmt.Sprintf("%s has %d of %d replicas: %s", in.Ref(), have, want, why)}
	case late && !p.behind.IsZero():
		return api.Health{State: "old replica", Reason: fmt.Sprintf("the replica of %s is %s behind: %s", in.Ref(), p.age(k.cfg.Now()), why)}
	default:
		return api.Health{}
	}
}

// Problems implements peering.Replicas.
func (k *Keeper) Problems() (problems []api.Health) {
	for service, s := range k.summaries() {
		s.problem.Reason += andMore(s.lacking)
		if s.problem.About = "service " + service; s.lacking > 0 {
			problems = append(problems, s.problem)
		}
	}
	return append(problems, k.failoverProblems()...)
}

// failoverProblems names, for each service, an instance here that can't go on from its replica, and one
// that has lately gone on from an overdue replica.
func (k *Keeper) failoverProblems() (problems []api.Health) {
	k.mu.Lock()
	defer k.mu.Unlock()
	v, count := k.cfg.State.View(), map[[2]string]int{}
	kind := func(h api.Health) [2]string { return [2]string{h.About, string(h.State)} }
	for in := range v.InstancesOn(k.cfg.State.ID()) {
		var h api.Health
		switch stuck, f := k.stuck[in.Ref()], recordOf(v, in.Ref()).Failover; {
		case stuck.holdsUp(in):
			h.State, h.Reason = "bad replica", fmt.Sprintf("%s can't start: %v", in.Ref(), stuck.err)
		case f != nil && f.Overdue && k.cfg.Now().Sub(f.At) < lossShown:
			h.State, h.Reason = "lost writes", fmt.Sprintf("%s %s; if that server comes back, see 'ten storage diff %[1]s'", in.Ref(), f)
		default:
			continue
		}
		h.About = "service " + in.Service
		if count[kind(h)]++; count[kind(h)] == 1 {
			problems = append(problems, h)
		}
	}
	for i, h := range problems {
		problems[i].Reason += andMore(count[kind(h)])
	}
	return problems
}

func andMore(count int) string {
	if count < 2 {
		return ""
	}
	return fmt.Sprintf(" (and %d more on its server)", count-1)
}

// ClusterProblems returns the problems of all servers that answer within a time.
func (k *Keeper) ClusterProblems(ctx context.Context, wait time.Duration) []api.Health {
	if !inUse(k.cfg.State.View()) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	all := k.Problems()
	for _, answer := range peering.ReplicaProblems.Gather(ctx, k.cfg.Calls, peering.Empty{}) {
		all = append(all, answer...)
	}
	slices.SortFunc(all, func(a, b api.Health) int {
		return cmp.Or(cmp.Compare(a.About, b.About), cmp.Compare(a.Reason, b.Reason))
	})
	return all
}

// Describe implements prometheus.Collector.
func (k *Keeper) Describe(to chan<- *prometheus.Desc) {
	to <- ageDesc
	to <- lackingDesc
	k.sent.Describe(to)
}

// Collect implements prometheus.Collector.
func (k *Keeper) Collect(to chan<- prometheus.Metric) {
	for service, s := range k.summaries() {
		to <- prometheus.MustNewConstMetric(ageDesc, prometheus.GaugeValue, s.age.Seconds(), service)
		to <- prometheus.MustNewConstMetric(lackingDesc, prometheus.GaugeValue, float64(s.lacking), service)
	}
	k.sent.Collect(to)
}
