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
}

// Facts are all that the conditions depend on.
type Facts struct {
	View    View
	Cluster api.ClusterStatus
	Figures
	// Before is what held at the last look. Those alerts keep their beginning, end at a lower
	// threshold, and stay while their server is silent.
	Before []api.Alert
	// Started is when this server started.
	Started, Now time.Time
}

// Figures are the facts that are dear to get.
type Figures struct {
	Usage        api.Usage
	Certificates api.TLSStatus
	// Replicas and Backups are their problems, as in the cluster's health.
	Replicas, Backups []api.Health
}

// key identifies an alert. An instance that moves keeps its alert.
type key struct {
	kind                    api.AlertKind
	service, id, node, host string
}

func keyOf(a api.Alert) key {
	if a.Service != "" {
		a.Node = ""
	}
	return key{a.Kind, a.Service, a.ID, a.Node, a.Host}
}

func byUrgency(a, b api.Alert) int {
	if a.Kind != b.Kind {
		return cmp.Compare(slices.Index(api.AlertKinds(), a.Kind), slices.Index(api.AlertKinds(), b.Kind))
	}
	return cmp.Or(cmp.Compare(a.Service, b.Service), cmp.Compare(a.ID, b.ID), cmp.Compare(a.Node, b.Node), cmp.Compare(a.Host, b.Host))
}

// judge is the state of one call of Conditions.
type judge struct {
	Facts
	before, found map[key]api.Alert
	names         map[string]string // of the servers, by id
	down          map[string]bool   // by id
	silent        map[string]bool   // by id: down, or without figures
}

// Conditions returns the alerts that hold, the most urgent first. It is pure.
func Conditions(f Facts) []api.Alert {
	j := &judge{
		Facts: f, before: map[key]api.Alert{}, found: map[key]api.Alert{},
		names: map[string]string{}, down: map[string]bool{}, silent: map[string]bool{},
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
	j.copies()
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
	if was, ok := j.before[k]; ok {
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
	case api.AlertDiskFull, api.AlertCertificateEnding:
		return slices.ContainsFunc(j.Cluster.Members, func(m api.Member) bool { return m.Name == a.Node && j.silent[m.ID] })
	case api.AlertInstanceFailed:
		in, ok := j.View.Instance(api.Ref{Service: a.Service, ID: a.ID})
		return ok && j.down[in.Node] && in.Desired != api.DesiredStopped
	case api.AlertQuotaFull:
		in, ok := j.View.Instance(api.Ref{Service: a.Service, ID: a.ID})
		return ok && j.silent[in.Node]
	case api.AlertErrorRate, api.AlertReplicaOld:
		for in := range j.View.Instances(a.Service) {
			if j.silent[in.Node] {
				return true
			}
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
	var last time.Time
	for i := range j.Cluster.Members {
		m := &j.Cluster.Members[i]
		a := api.Alert{Kind: api.AlertServerDown, Node: m.Name}
		switch {
		case !m.Reachable():
			if a.Since = m.StatusSince; a.Since.After(last) {
				last = a.Since
			}
			j.add(a, "server %s is down%s; instances on it: %d", m.Name, because(m.StatusReason), m.Instances)
		case cut && gone(m): // only a leader could write it into the state
			a.Since, j.down[m.ID], j.silent[m.ID] = m.GossipSince, true, true
			j.add(a, "server %s does not answer; instances on it: %d", m.Name, m.Instances)
		}
	}
	for _, p := range j.Cluster.Problems(j.Now) {
		if p.About == "cluster" && p.State == "at risk" {
			j.add(api.Alert{Kind: api.AlertQuorumAtRisk, Since: last}, "%s", p.Reason)
		}
	}
}

func (j *judge) instance(s *api.Service, in *api.Instance) {
	o := in.Observed
	if o == nil || o.State == api.StateAsleep || in.Desired == api.DesiredStopped || j.down[in.Node] {
		return
	}
	a := api.Alert{Kind: api.AlertInstanceFailed, Service: in.Service, ID: in.ID, Node: j.names[in.Node], Since: o.Since}
	was, held := j.before[keyOf(a)]
	switch o.State {
	case api.StateFailed:
		j.add(a, "%s has failed%s", in.Ref(), because(o.Reason))
	case api.StateBackoff:
		j.add(a, "%s has ended and waits for a restart%s", in.Ref(), because(o.Reason))
	case api.StateUnhealthy:
		j.add(a, "%s is unhealthy%s", in.Ref(), because(o.Reason))
	case api.StateRunning, api.StateDegraded:
		mended := o.Healthy && s.UpdatedAt.After(was.Since) && o.Since.After(s.UpdatedAt)
		if held && !mended && j.Now.Sub(o.Since) < min(settleTime, s.RestartWindow.Std()) {
			j.add(a, "%s", was.Summary)
		}
	case api.StatePending, api.StateStarting, api.StateStopping:
		if held {
			j.add(a, "%s", was.Summary)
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
