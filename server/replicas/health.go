package replicas

import (
	"cmp"
	"context"
	"errors"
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
	// lossShown is how long lost writes or data are a problem.
	lossShown = time.Hour
)

// Describe and Collect export these, by service.
var (
	ageDesc = prometheus.NewDesc("tenement_replica_age_seconds",
		"The longest time for which an instance on this node may have had changes that no replica has.", []string{"service"}, nil)
	lackingDesc = prometheus.NewDesc("tenement_replicas_lacking",
		"Instances on this node whose replicas are too few, too old or bad.", []string{"service"}, nil)
)

// AddTo adds an instance's replica and its age to what is known of its storage.
func (k *Keeper) AddTo(u *api.Storage, ref api.Ref) {
	v := k.cfg.State.View()
	in, svc, owned := k.owned(v, ref)
	if in == nil || svc == nil {
		return
	}
	u.Replica = new(recordOf(v, ref))
	k.mu.Lock()
	defer k.mu.Unlock()
	if u.ReplicaBad = k.stuck[ref].badReplica(in); !owned {
		return
	}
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
		why = p.err.Error() + k.nextTry(v, p)
	} else if candidates < want {
		why = k.shortage(v).Error() + k.nextTry(v, p)
	}
	switch {
	case errors.Is(p.err, errMissing):
		return api.Health{State: "missing data", Reason: fmt.Sprintf("%s: %v", in.Ref(), p.err)}
	case have < want && (late || candidates < want || p.err != nil):
		return api.Health{State: "few replicas", Reason: fmt.Sprintf("%s has %d of %d replicas: %s", in.Ref(), have, want, why)}
	case late && !p.behind.IsZero():
		return api.Health{State: "old replica", Reason: fmt.Sprintf("the replica of %s is %s behind: %s", in.Ref(), p.age(k.cfg.Now()), why)}
	default:
		return api.Health{}
	}
}

// nextTry says how long a failure may still be shown after its cause has gone. The caller holds mu.
func (k *Keeper) nextTry(v *state.View, p *progress) string {
	at := p.retryAt
	for n := range v.Nodes() {
		if until := k.refused[n.ID].until; n.Reachable() && until.After(at) {
			at = until
		}
	}
	if errors.Is(p.err, errFewServers) || !at.After(k.cfg.Now()) {
		return ""
	}
	return fmt.Sprintf("; ten tries again in about %s", max(time.Second, at.Sub(k.cfg.Now()).Round(time.Second)))
}

// Problems implements peering.Replicas.
func (k *Keeper) Problems() (problems []api.Health) {
	for service, s := range k.summaries() {
		s.problem.Reason += andMore(s.lacking, onItsServer)
		if s.problem.About = "service " + service; s.lacking > 0 {
			problems = append(problems, s.problem)
		}
	}
	return append(problems, k.failoverProblems()...)
}

// tally has one line for each service and kind of problem, however many instances have it.
type tally map[[2]string]*tallied

type tallied struct {
	first  api.Ref
	reason string
	count  int
}

// add calls reason only if the line is to name this instance.
func (t tally) add(ref api.Ref, kind string, reason func() string) {
	line := t[[2]string{ref.Service, kind}]
	if line == nil {
		line = &tallied{}
		t[[2]string{ref.Service, kind}] = line
	}
	if line.count++; line.count == 1 || ref.ID < line.first.ID {
		line.first, line.reason = ref, reason()
	}
}

func (t tally) problems(where string) (all []api.Health) {
	for key, line := range t {
		all = append(all, api.Health{About: "service " + key[0], State: api.State(key[1]), Reason: line.reason + andMore(line.count, where)})
	}
	return all
}

// failoverProblems names the instances here that can't fetch their data or have lately gone on from an
// overdue replica, and those that have left writes here.
func (k *Keeper) failoverProblems() []api.Health {
	k.mu.Lock()
	defer k.mu.Unlock()
	v, now, t := k.cfg.State.View(), k.cfg.Now(), tally{}
	for in := range v.InstancesOn(k.cfg.State.ID()) {
		ref := in.Ref()
		switch stuck, f := k.stuck[ref], recordOf(v, ref).Failover; {
		case stuck.badReplica(in):
			t.add(ref, "bad replica", func() string { return fmt.Sprintf("%s can't start: %v", ref, stuck.err) })
		case stuck.holdsUp(in):
			t.add(ref, "failed fetch", func() string { return fmt.Sprintf("%s can't start: %v", ref, stuck.err) })
		case f != nil && f.Overdue && now.Sub(f.At) < lossShown:
			t.add(ref, "lost writes", func() string {
				return fmt.Sprintf("%s %s; if that server comes back, see 'ten storage diff %[1]s'", ref, f)
			})
		}
	}
	for ref, f := range k.forks {
		if r := recordOf(v, ref); f.shown(now) && k.leftHere(v, &r) {
			t.add(ref, "stray writes", func() string {
				return fmt.Sprintf("%s has writes that %s lacks: 'ten storage diff %[2]s --from %[1]s'", r.Failover.From, ref)
			})
		}
	}
	return t.problems(onItsServer)
}

// stateProblems names the instances at rest that wait for a node that is lost or behind, and those
// that have lately started empty. It also reports whether any instance has data to fetch.
func (k *Keeper) stateProblems(v *state.View) (problems []api.Health, fetching bool) {
	t := tally{}
	for in := range v.Instances("") {
		fetching = fetching || in.DataNode != ""
		if s := in.State(); s != api.StateAsleep && s != api.StateStopped { // the others have a line each
			continue
		}
		if n := awaited(v, in); n != nil {
			t.add(in.Ref(), "waiting", func() string { return in.Ref().String() + " " + v.WaitsFor(in, n) })
		} else if n, ok := v.Node(in.DataNode); ok && in.AwaitsHandover(n) {
			t.add(in.Ref(), "waiting", func() string { return in.Ref().String() + " " + api.WaitsForHandover(n) })
		}
	}
	for r := range v.Replicas() {
		if f := r.Failover; f != nil && f.Empty() && k.cfg.Now().Sub(f.At) < lossShown {
			t.add(r.Ref(), "lost data", func() string { return fmt.Sprintf("%s %s%s", r.Ref(), f, v.OrRestore(r.Ref(), f.At)) })
		}
	}
	return t.problems(""), fetching
}

// awaited returns the unreachable node without which an instance can't start; nil for none.
func awaited(v *state.View, in *api.Instance) *api.Node {
	n, member := v.Node(in.DataAt())
	if member && n.Reachable() {
		return nil
	}
	switch svc, ok := v.Service(in.Service); {
	case !ok || !in.BoundToData(svc):
		return nil
	case v.ReplicaAt(in) != "" && (!member || n.Status == api.NodeDown && svc.Disconnect() != api.DisconnectKeep):
		return nil
	case member:
		return n
	}
	if holders := v.Holders(in); len(holders) > 0 {
		return holders[0]
	}
	return nil
}

const onItsServer = " on its server"

func andMore(count int, where string) string {
	if count < 2 {
		return ""
	}
	return fmt.Sprintf(" (and %d more%s)", count-1, where)
}

// ClusterProblems returns the problems of all servers that answer within a time.
func (k *Keeper) ClusterProblems(ctx context.Context, wait time.Duration) []api.Health {
	v := k.cfg.State.View()
	all, fetching := k.stateProblems(v)
	if fetching || inUse(v) || anyRecord(v) {
		ctx, cancel := context.WithTimeout(ctx, wait)
		defer cancel()
		all = append(all, k.Problems()...)
		for _, answer := range peering.ReplicaProblems.Gather(ctx, k.cfg.Calls, peering.Empty{}) {
			all = append(all, answer...)
		}
	}
	slices.SortFunc(all, func(a, b api.Health) int {
		return cmp.Or(cmp.Compare(a.About, b.About), cmp.Compare(a.Reason, b.Reason))
	})
	return all
}

func anyRecord(v *state.View) bool {
	for range v.Replicas() {
		return true
	}
	return false
}

// Describe implements prometheus.Collector.
func (k *Keeper) Describe(to chan<- *prometheus.Desc) {
	to <- ageDesc
	to <- lackingDesc
	k.sent.Describe(to)
}

// Collect implements prometheus.Collector.
func (k *Keeper) Collect(to chan<- prometheus.Metric) {
	all, v := k.summaries(), k.cfg.State.View()
	k.mu.Lock()
	for ref, f := range k.stuck {
		if in, ok := v.Instance(ref); ok && f.badReplica(in) {
			s := all[ref.Service]
			s.lacking++
			all[ref.Service] = s
		}
	}
	k.mu.Unlock()
	for service, s := range all {
		to <- prometheus.MustNewConstMetric(ageDesc, prometheus.GaugeValue, s.age.Seconds(), service)
		to <- prometheus.MustNewConstMetric(lackingDesc, prometheus.GaugeValue, float64(s.lacking), service)
	}
	k.sent.Collect(to)
}
