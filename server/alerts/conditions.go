package alerts

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/tenement-fleet/tenement/api"
)

const (
	// settleTime is how long a program that has crashed must run until its alert ends.
	settleTime = 30 * time.Second
	// wentBackFor is how long a rollout that went back is an alert, unless another one follows.
	wentBackFor = time.Hour
	// electionTime is how long a server may be without a leader.
	electionTime = 5 * time.Second
	maxSummary   = 300 // characters
)

// View is what the conditions read of the state.
type View interface {
	Services() iter.Seq[*api.Service]
	Instances(service string) iter.Seq[*api.Instance]
	History(service string) (*api.History, bool)
	Replicas() iter.Seq[*api.Replica]
	Instance(ref api.Ref) (*api.Instance, bool)
	OrRestore(ref api.Ref, at time.Time) string
}

// Facts are all that the conditions depend on.
type Facts struct {
	View    View
	Cluster api.ClusterStatus
	Figures
	// Before is what held at the last look. Those alerts end at a lower threshold, and stay while their
	// server is silent. They keep their beginning, unless the state knows it.
	Before []api.Alert
	// Earlier are the members at the last look. Instances may leave a lost server before the next one.
	Earlier []api.Member
	// Started is when this server started.
	Started, Now time.Time
}

// Figures are the facts that are dear to get.
type Figures struct {
	Usage        api.Usage
	Certificates api.TLSStatus
	// Health is all that the cluster's health calls unwell.
	Health []api.Health
}

// key identifies an alert. An instance that moves keeps its alert.
type key struct {
	kind                             api.AlertKind
	service, id, node, host, problem string
}

func keyOf(a api.Alert) key {
	if a.Service != "" {
		a.Node = ""
	}
	return key{a.Kind, a.Service, a.ID, a.Node, a.Host, a.Problem}
}

func byUrgency(a, b api.Alert) int {
	if a.Kind != b.Kind {
		return cmp.Compare(slices.Index(api.AlertKinds(), a.Kind), slices.Index(api.AlertKinds(), b.Kind))
	}
	return cmp.Or(cmp.Compare(a.Service, b.Service), cmp.Compare(a.ID, b.ID), cmp.Compare(a.Node, b.Node), cmp.Compare(a.Host, b.Host),
		cmp.Compare(a.Problem, b.Problem))
}

// judge is the state of one call of Conditions.
type judge struct {
	Facts
	before, found map[key]api.Alert
	names         map[string]string // of the servers, by id
	down          map[string]bool   // by id
	silent        map[string]bool   // by id: down, or without figures
	ending        map[string]bool   // the hosts whose certificates have an alert
}

// Conditions returns the alerts that hold, the most urgent first. It is pure.
func Conditions(f Facts) []api.Alert {
	j := &judge{
		Facts: f, before: map[key]api.Alert{}, found: map[key]api.Alert{},
		names: map[string]string{}, down: map[string]bool{}, silent: map[string]bool{}, ending: map[string]bool{},
	}
	for _, a := range f.Before {
		j.before[keyOf(a)] = a
	}
	for i := range f.Cluster.Members {
		m := &f.Cluster.Members[i]
		j.names[m.ID], j.down[m.ID] = m.Name, !m.Reachable()
		j.silent[m.ID] = !m.Reachable() || slices.Contains(f.Usage.Silent, m.Name)
	}
	j.servers()
	for s := range f.View.Services() {
		j.rollout(s)
		for in := range f.View.Instances(s.Name) {
			j.instance(s, in)
		}
	}
	j.space()
	j.errorRates()
	j.certificates()
	j.failovers()
	j.health()
	j.overdue()
	for k, a := range j.before {
		if _, ok := j.found[k]; !ok && j.unheard(a) {
			j.found[k] = a
		}
	}
	return slices.SortedFunc(maps.Values(j.found), byUrgency)
}

func (j *judge) held(a api.Alert) bool {
	_, ok := j.before[keyOf(a)]
	return ok
}

// add notes an alert, unless it is noted already.
func (j *judge) add(a api.Alert, format string, args ...any) {
	k := keyOf(a)
	if _, ok := j.found[k]; ok {
		return
	}
	// The state has the beginning of these. The last look may have seen an earlier outage.
	dated := !a.Since.IsZero() && (a.Kind == api.AlertServerDown || a.Kind == api.AlertQuorumAtRisk)
	if was, ok := j.before[k]; ok && !dated {
		a.Since = was.Since
	}
	if a.Since.IsZero() || a.Since.After(j.Now) {
		a.Since = j.Now
	}
	a.Since, a.Summary = a.Since.UTC(), oneLine(fmt.Sprintf(format, args...))
	j.found[k] = a
}

// oneLine makes a short line of a text that a tenant or a receiver may have chosen.
func oneLine(text string) string {
	text = strings.Join(strings.FieldsFunc(strings.ToValidUTF8(text, "?"), func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) }), " ")
	if runes := []rune(text); len(runes) > maxSummary {
		return string(runes[:maxSummary-1]) + "…"
	}
	return text
}

func because(reason string) string {
	if reason == "" {
		return ""
	}
	return ": " + reason
}

// unheard reports whether only a silent server could say that an alert has ended.
func (j *judge) unheard(a api.Alert) bool {
	switch a.Kind {
	case api.AlertQuorumAtRisk:
		return j.Cluster.Leader == ""
	case api.AlertDiskFull, api.AlertCertificateEnding, api.AlertUnwell:
		return slices.ContainsFunc(j.Cluster.Members, func(m api.Member) bool { return m.Name == a.Node && j.silent[m.ID] })
	case api.AlertInstanceFailed:
		in, ok := j.View.Instance(api.Ref{Service: a.Service, ID: a.ID})
		return ok && j.down[in.Node] && in.Desired != api.DesiredStopped
	case api.AlertQuotaFull:
		in, ok := j.View.Instance(api.Ref{Service: a.Service, ID: a.ID})
		return ok && j.silent[in.Node]
	case api.AlertErrorRate, api.AlertReplicaOld:
		return j.partlySilent(a.Service)
	case api.AlertDataLost:
		for r := range j.View.Replicas() {
			if a.Problem == strayWrites && r.Service == a.Service && r.Failover != nil && j.silent[r.Failover.Node] {
				return true
			}
		}
		return a.Problem == missingData && j.partlySilent(a.Service)
	}
	return false
}

func (j *judge) partlySilent(service string) bool {
	for in := range j.View.Instances(service) {
		if j.silent[in.Node] {
			return true
		}
	}
	return false
}

// gone reports whether gossip has given a server up.
func gone(m *api.Member) bool { return m.Gossip == "dead" || m.Gossip == "left" }

// quorumLost returns the alert of a server that has no leader. It holds once electionTime has passed.
func quorumLost(c *api.ClusterStatus, started time.Time) api.Alert {
	self, missing := "this server", []string(nil)
	for i := range c.Members {
		if m := &c.Members[i]; m.ID == c.Node {
			self = m.Name
		} else if m.Gossip != "alive" {
			missing = append(missing, m.Name)
		}
	}
	text := self + " finds no leader, so nothing can be changed or moved"
	if len(missing) > 0 {
		text += "; it does not reach " + strings.Join(missing, ", ")
	}
	return api.Alert{Kind: api.AlertQuorumLost, Since: cmp.Or(c.AsOf, started).UTC(), Summary: oneLine(text)}
}

func (j *judge) servers() {
	lost := quorumLost(&j.Cluster, j.Started)
	cut := j.Cluster.Leader == "" && j.Now.Sub(lost.Since) >= electionTime
	if cut {
		j.add(lost, "%s", lost.Summary)
	}
	for i := range j.Cluster.Members {
		switch m := &j.Cluster.Members[i]; {
		case !m.Reachable():
			j.serverDown(m, m.StatusSince, "is down"+because(m.StatusReason))
		case cut && gone(m): // only a leader could write it into the state
			j.down[m.ID], j.silent[m.ID] = true, true
			j.serverDown(m, m.GossipSince, "does not answer")
		}
	}
	for _, p := range j.Cluster.Problems(j.Now) {
		if p.About == "cluster" && p.State == "at risk" {
			j.add(api.Alert{Kind: api.AlertQuorumAtRisk, Since: j.atRiskSince()}, "%s", p.Reason)
		}
	}
}

// serverDown counts the instances that the server had: most have moved by the time of a message.
func (j *judge) serverDown(m *api.Member, since time.Time, how string) {
	a := api.Alert{Kind: api.AlertServerDown, Node: m.Name, Since: since, Instances: m.Instances}
	if was := j.before[keyOf(a)]; !was.Since.Before(since) || j.wasDown(m.ID) {
		a.Instances = max(a.Instances, was.Instances)
	}
	for i := range j.Earlier {
		if e := &j.Earlier[i]; e.ID == m.ID {
			a.Instances = max(a.Instances, e.Instances)
		}
	}
	switch {
	case a.Instances > m.Instances:
		how += fmt.Sprintf("; instances on it: %d at first, %d now", a.Instances, m.Instances)
	case m.Instances > 0:
		how += fmt.Sprintf("; instances on it: %d", m.Instances)
	}
	j.add(a, "server %s %s", m.Name, how)
}

func (j *judge) wasDown(id string) bool {
	return slices.ContainsFunc(j.Earlier, func(m api.Member) bool { return m.ID == id && !m.Reachable() })
}

// atRiskSince returns when a voter last went or came. The state does not say since when one is behind.
func (j *judge) atRiskSince() time.Time {
	var times []time.Time
	for i := range j.Cluster.Members {
		m := &j.Cluster.Members[i]
		if !m.Role.Votes() {
			continue
		}
		if times = append(times, m.StatusSince); m.Reachable() && m.Behind != "" {
			times = append(times, cmp.Or(j.before[key{kind: api.AlertQuorumAtRisk}].Since, j.Now))
		}
	}
	return slices.MaxFunc(times, time.Time.Compare)
}

// unreported reports whether the last report of an instance is of an earlier placement.
func unreported(in *api.Instance) bool {
	return in.Previous == nil && in.Observed != nil && in.Observed.Generation != in.Generation
}

func (j *judge) instance(s *api.Service, in *api.Instance) {
	o := in.Observed
	if o == nil || o.State == api.StateAsleep || in.Desired == api.DesiredStopped || in.Node == "" || j.down[in.Node] {
		return
	}
	a := api.Alert{Kind: api.AlertInstanceFailed, Service: in.Service, ID: in.ID, Node: j.names[in.Node], Since: o.Since}
	was, held := j.before[keyOf(a)]
	_, reason, _ := strings.Cut(was.Summary, ": ")
	state := o.State
	if unreported(in) {
		state = api.StatePending
	}
	switch state { // was keeps the server on which it has failed
	case api.StateFailed:
		j.add(a, "%s has failed%s", in.Ref(), because(o.Reason))
	case api.StateBackoff:
		j.add(a, "%s has ended and waits for a restart%s", in.Ref(), because(o.Reason))
	case api.StateUnhealthy:
		j.add(a, "%s is unhealthy%s", in.Ref(), because(o.Reason))
	case api.StateRunning, api.StateDegraded:
		mended := o.Healthy && (was.Node != a.Node || s.UpdatedAt.After(was.Since) && o.Since.After(s.UpdatedAt))
		if held && !mended && j.Now.Sub(o.Since) < min(settleTime, s.RestartWindow.Std()) {
			j.add(was, "%s has only just started again after a failure%s", in.Ref(), because(reason))
		}
	case api.StatePending, api.StateStarting, api.StateStopping:
		if held {
			j.add(was, "%s is %s after a failure%s", in.Ref(), state, because(reason))
		}
	}
}

func (j *judge) rollout(s *api.Service) {
	a := api.Alert{Kind: api.AlertRolloutFailed, Service: s.Name}
	if r := s.Rollout; r != nil && r.State == api.RolloutHalted {
		a.Since = r.Since
		j.add(a, "the rollout of %s has %s", s.Name, r)
		return
	}
	if j.Now.Sub(s.UpdatedAt) >= wentBackFor { // going back changes the service
		return
	}
	h, ok := j.View.History(s.Name)
	if !ok {
		return
	}
	for _, e := range slices.Backward(h.Entries) {
		switch e.Kind {
		case api.HistoryRevision, api.HistoryRollback:
			return
		case api.HistoryWentBack:
			failed := func(r api.Revision) bool { return r.Revision == e.Revision && r.Status == api.RevisionFailed }
			if a.Since = e.At; j.Now.Sub(e.At) < wentBackFor && slices.ContainsFunc(h.Revisions, failed) {
				j.add(a, "the rollout of %s has failed: %s", s.Name, &e)
			}
			return
		}
	}
}
