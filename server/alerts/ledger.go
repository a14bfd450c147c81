package alerts

import (
	"fmt"
	"slices"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

const (
	// The first burst messages of an hour go at once, further ones slowGap apart. That is maxPerHour at most.
	burst      = 8
	slowGap    = 5 * time.Minute
	maxPerHour = burst + int(time.Hour/slowGap)

	// News waits for more news: for the receiver's After, within these bounds.
	leastGather, mostGather = time.Second, 10 * time.Second
	// maxPerKind bounds a ledger. A flood of one kind hides no other kind.
	maxPerKind = 100
	// refreshEvery is the pause between two posts to an Alertmanager, which forgets alerts when it restarts.
	refreshEvery = time.Minute
)

// entry is an alert as one receiver knows it.
type entry struct {
	api.Alert
	// Due says that it has held for the receiver's After. Told says that the receiver knows.
	Due  bool `json:"due,omitempty"`
	Told bool `json:"told,omitempty"`
	// Gone is since when it does not hold. Ended says that this has lasted long enough.
	Gone  time.Time `json:"gone,omitzero"`
	Ended bool      `json:"ended,omitempty"`
}

// ledger is what a receiver has been told, and has yet to be. Its methods read no clock.
type ledger struct {
	Audience uint64             `json:"audience"`
	Entries  []entry            `json:"entries,omitempty"`
	Sent     []time.Time        `json:"sent,omitempty"` // the last messages, oldest first
	Status   api.ReceiverStatus `json:"status,omitzero"`

	untracked int       // alerts beyond maxPerKind
	newsSince time.Time // zero while the receiver knows everything
	postedAt  time.Time // of the last message or refresh
}

// observe takes in the alerts that hold. An alert must be gone for r.After, and for calm, until it has ended.
func (l *ledger) observe(r receiver, holding []api.Alert, calm func(api.Alert) time.Duration, now time.Time) {
	l.Entries = slices.DeleteFunc(l.Entries, func(e entry) bool { return !r.wants(e.Alert) })
	at, perKind, holds := map[key]int{}, map[api.AlertKind]int{}, map[key]bool{}
	for i, e := range l.Entries {
		at[keyOf(e.Alert)] = i
		perKind[e.Kind]++
	}
	l.untracked = 0
	for _, a := range holding {
		k := keyOf(a)
		switch i, known := at[k]; {
		case !r.wants(a):
		case known:
			a.Since = l.Entries[i].Since
			l.Entries[i].Alert, holds[k] = a, true
		case perKind[a.Kind] < maxPerKind:
			perKind[a.Kind]++
			l.Entries, holds[k] = append(l.Entries, entry{Alert: a}), true
		default:
			l.untracked++
		}
	}
	for i := range l.Entries {
		e := &l.Entries[i]
		if holds[keyOf(e.Alert)] {
			e.Gone, e.Ended, e.Due = time.Time{}, false, e.Due || now.Sub(e.Since) >= r.After.Std()
			continue
		}
		if e.Gone.IsZero() {
			e.Gone = now.UTC()
		}
		e.Ended = now.Sub(e.Gone) >= max(r.After.Std(), calm(e.Alert))
	}
	l.Entries = slices.DeleteFunc(l.Entries, func(e entry) bool { return e.Ended && !e.Due })
	slices.SortFunc(l.Entries, func(a, b entry) int { return byUrgency(a.Alert, b.Alert) })
	if !slices.ContainsFunc(l.Entries, func(e entry) bool { return e.Ended || e.Due && !e.Told }) {
		l.newsSince = time.Time{}
	} else if l.newsSince.IsZero() {
		l.newsSince = now
	}
}

// idle reports whether the receiver neither has nor awaits an alert.
func (l *ledger) idle() bool {
	return !slices.ContainsFunc(l.Entries, func(e entry) bool { return e.Due })
}

// recent counts the messages of the last hour.
func (l *ledger) recent(now time.Time) (n int) {
	for _, at := range l.Sent {
		if now.Sub(at).Abs() < time.Hour { // the last leader's clock may be ahead
			n++
		}
	}
	return n
}

// next returns the message that is due, if one is.
func (l *ledger) next(r receiver, now time.Time) (m message, due bool) {
	if l.idle() {
		return m, false
	}
	news := !l.newsSince.IsZero()
	sinceLast := now.Sub(l.Status.DeliveredAt).Abs()
	switch {
	case news && younger(l.newsSince, now, min(max(r.After.Std(), leastGather), mostGather)):
	case r.Type == api.ReceiverAlertmanager: // it groups, repeats and limits by itself
		due = news || !younger(l.postedAt, now, refreshEvery)
	case l.recent(now) >= burst && sinceLast < slowGap:
	default:
		due = news || sinceLast >= r.Repeat.Std() && slices.ContainsFunc(l.Entries, func(e entry) bool { return e.Told && e.Gone.IsZero() })
	}
	if !due {
		return m, false
	}
	m = message{At: now, Untracked: l.untracked}
	for _, e := range l.Entries {
		switch {
		case !e.Due:
		case e.Ended && e.Told:
			m.Ended = append(m.Ended, e)
		case e.Ended:
			m.Missed = append(m.Missed, e)
		case e.Told:
			m.Still = append(m.Still, e)
		default:
			m.Started = append(m.Started, e)
		}
	}
	if r.Type != api.ReceiverAlertmanager && l.recent(now)+1 >= burst {
		m.Note = fmt.Sprintf("A receiver gets at most %d messages an hour. The next one waits for %s, and has what happens until then.", maxPerHour, api.Duration(slowGap))
	}
	return m, true
}

// delivered notes that the receiver has taken the message of next. It reports whether the next leader
// must know.
func (l *ledger) delivered(r receiver, now time.Time) (changed bool) {
	l.postedAt = now
	if r.Type == api.ReceiverAlertmanager && l.newsSince.IsZero() && l.Status.Problem == "" {
		return false
	}
	l.Entries = slices.DeleteFunc(l.Entries, func(e entry) bool { return e.Ended })
	for i := range l.Entries {
		l.Entries[i].Told = l.Entries[i].Due
	}
	l.Sent = append(l.Sent[max(0, len(l.Sent)-burst+1):], now.UTC())
	l.Status, l.newsSince = api.ReceiverStatus{DeliveredAt: now.UTC()}, time.Time{}
	return true
}

// failed notes why the receiver has not taken a message. It reports whether that is new.
func (l *ledger) failed(why string, now time.Time) (changed bool) {
	if l.Status.Problem == "" {
		l.Status.FailingSince = now.UTC()
	}
	changed, l.Status.Problem = l.Status.Problem != why, why
	return changed
}
