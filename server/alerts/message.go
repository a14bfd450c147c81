package alerts

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

const kindTest api.AlertKind = "test"

const (
	timeLayout = "2006-01-02 15:04 UTC"

	maxLines     = 10 // of each part of a text
	maxInWebhook = 50
	// An Alertmanager ends an alert by itself that long after the last post.
	validFor, testValidFor = time.Hour, 2 * time.Minute
)

// message is all that a receiver is told at one time.
type message struct {
	// Missed have started and ended since the last message.
	Started, Ended, Missed, Still []entry
	// Quiet were told and are gone, but not yet for long enough.
	Quiet []entry
	// Untracked counts further alerts that hold.
	Untracked int
	Note      string
	At        time.Time

	Domain, Cluster string
}

// all returns the news first.
func (m *message) all() []entry { return slices.Concat(m.Started, m.Ended, m.Missed, m.Still) }

func (m *message) subject() string {
	word, list := "ALERT", m.Started
	if len(list) == 0 {
		word, list = "RESOLVED", slices.Concat(m.Ended, m.Missed)
	}
	if len(list) == 0 {
		word, list = "REMINDER", m.Still
	}
	a := list[0]
	about := cmp.Or(strings.TrimSuffix(a.Service+":"+a.ID, ":"), a.Node, a.Host) + " " + a.Problem
	text := fmt.Sprintf("[%s] %s: %s %s", m.Domain, word, a.Kind, about)
	if len(list) > 1 {
		text += fmt.Sprintf(" and %d more", len(list)-1)
	}
	return oneLine(text)
}

func (m *message) text() string {
	var b strings.Builder
	part := func(title string, list []entry) {
		if len(list) == 0 {
			return
		}
		b.WriteString(title + ":\n")
		for _, e := range list[:min(len(list), maxLines)] {
			fmt.Fprintf(&b, "- %s (%s)\n", e.Summary, e.when())
		}
		if len(list) > maxLines {
			fmt.Fprintf(&b, "- and %d more: %s\n", len(list)-maxLines, countKinds(list[maxLines:]))
		}
		b.WriteString("\n")
	}
	part("New", m.Started)
	part("Resolved", m.Ended)
	part("Started and ended while no message could be sent", m.Missed)
	part("Not resolved yet", m.Still)
	part("Over, and resolved unless they return soon", m.Quiet)
	if slices.ContainsFunc(slices.Concat(m.Ended, m.Missed, m.Quiet), func(e entry) bool { return e.Kind == api.AlertDataLost }) {
		b.WriteString("The end of data_lost does not mean that the data are back.\n")
	}
	if m.Untracked > 0 {
		fmt.Fprintf(&b, "%d further alerts hold.\n", m.Untracked)
	}
	if m.Note != "" {
		b.WriteString(m.Note + "\n")
	}
	return b.String() + "'ten alerts' lists all that hold.\n"
}

func (e entry) when() string {
	text := "since " + e.Since.UTC().Format(timeLayout)
	if !e.Gone.IsZero() {
		text = e.Since.UTC().Format(timeLayout) + " to " + e.Gone.UTC().Format(timeLayout)
	}
	if e.Broken {
		return "on and off, " + text
	}
	return text
}

func countKinds(list []entry) string {
	count := map[api.AlertKind]int{}
	for _, e := range list {
		count[e.Kind]++
	}
	var parts []string
	for _, kind := range slices.Sorted(maps.Keys(count)) {
		parts = append(parts, fmt.Sprintf("%d %s", count[kind], kind))
	}
	return strings.Join(parts, ", ")
}

// slack returns the body for Slack. Its mentions and links need < and >. Mattermost and Discord take
// the same body and need only @, so a zero-width space follows that.
func (m *message) slack() any {
	escape := strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;", "@", "@\u200b", "](", "]\u200b(")
	return map[string]any{"text": escape.Replace(m.subject() + "\n" + m.text()), "mrkdwn": false, "unfurl_links": false, "unfurl_media": false}
}

// labels identify an alert for its whole life, whichever server tells it.
func (m *message) labels(a api.Alert) map[string]string {
	k := keyOf(a)
	severity := "warning"
	switch a.Kind {
	case api.AlertQuorumLost, api.AlertDataLost, api.AlertServerDown, api.AlertDiskFull, api.AlertErrorRate, api.AlertInstanceFailed, api.AlertInstanceWaiting:
		severity = "critical"
	case kindTest:
		severity = "info"
	}
	labels := map[string]string{
		"alertname": string(k.kind), "severity": severity, "cluster": m.Cluster, "service": k.service, "node": k.node, "host": k.host, "problem": k.problem,
	}
	if k.id != "" {
		labels["instance"] = k.service + ":" + k.id
	}
	maps.DeleteFunc(labels, func(_, value string) bool { return value == "" })
	return labels
}

// wireAlert is an alert as Alertmanager takes it. With Status and Fingerprint it is one as Alertmanager sends it.
type wireAlert struct {
	Status       string            `json:"status,omitempty"`
	Labels       map[string]string `json:"labels"`
	Annotations  map[string]string `json:"annotations"`
	StartsAt     time.Time         `json:"startsAt"`
	EndsAt       time.Time         `json:"endsAt"`
	GeneratorURL string            `json:"generatorURL"`
	Fingerprint  string            `json:"fingerprint,omitempty"`
}

func (m *message) wire(e entry) wireAlert {
	w := wireAlert{Labels: m.labels(e.Alert), Annotations: map[string]string{"summary": e.Summary, "domain": m.Domain}, StartsAt: e.Since}
	if e.Service != "" && e.Node != "" {
		w.Annotations["node"] = e.Node
	}
	if e.Ended {
		if w.EndsAt = e.Gone; w.EndsAt.Before(w.StartsAt) { // two leaders' clocks; Alertmanager would refuse it for ever
			w.EndsAt = w.StartsAt
		}
	}
	return w
}

// alertmanager returns the body for POST /api/v2/alerts. A quiet alert stays alive there until its end is told.
func (m *message) alertmanager() any {
	var out []wireAlert
	for _, e := range append(m.all(), m.Quiet...) {
		w := m.wire(e)
		if e.Kind == kindTest {
			w.EndsAt = m.At.UTC().Add(testValidFor)
		} else if !e.Ended {
			w.EndsAt = m.At.UTC().Add(validFor)
		}
		if m.Untracked > 0 {
			w.Annotations["note"] = fmt.Sprintf("%d further alerts hold: 'ten alerts' lists them", m.Untracked)
		}
		out = append(out, w)
	}
	return out
}

// webhook returns the body that Alertmanager would send to a webhook, in version 4.
func (m *message) webhook(receiver string) any {
	all, status := m.all(), "resolved"
	if len(m.Started)+len(m.Still) > 0 {
		status = "firing"
	}
	common := m.labels(all[0].Alert)
	var list []wireAlert
	for _, e := range all {
		w := m.wire(e)
		maps.DeleteFunc(common, func(name, value string) bool { return w.Labels[name] != value })
		if w.Status = "firing"; e.Ended {
			w.Status = "resolved"
		}
		sum := sha256.Sum256(fmt.Append(nil, w.Labels)) // fmt sorts the keys
		if w.Fingerprint = hex.EncodeToString(sum[:8]); len(list) < maxInWebhook {
			list = append(list, w)
		}
	}
	annotations := map[string]string{"summary": m.subject()}
	if m.Note != "" {
		annotations["note"] = m.Note
	}
	return map[string]any{
		"version": "4", "receiver": receiver, "status": status, "externalURL": "",
		"groupKey": fmt.Sprintf("{}:{cluster=%q}", m.Cluster), "groupLabels": map[string]string{"cluster": m.Cluster},
		"commonLabels": common, "commonAnnotations": annotations,
		"alerts": list, "truncatedAlerts": len(all) - len(list) + m.Untracked,
	}
}
