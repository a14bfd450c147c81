package alerts

import (
	"fmt"
	"slices"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

const (
	// The first burst messages of an hour go at once, further ones slowGap apart. That is maxPerHour at most.
	// Messages with grave news have the same allowance once more.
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
	// Broken says that it has not held all the time.
	Broken bool `json:"broken,omitempty"`
	// Gone is since when it does not hold. Ended says that this has lasted long enough.
	Gone  time.Time `json:"gone,omitzero"`
	Ended bool      `json:"ended,omitempty"`

	heldAt time.Time // when this server last saw it hold
}

// news reports whether the receiver has yet to hear of the entry. One that is gone waits until it returns or has ended.
func (e entry) news() bool { return e.Ended || e.Due && !e.Told && e.Gone.IsZero() }

// grave reports whether an alert is about servers, the quorum, disks or lost data.
func grave(a api.Alert) bool {
	switch a.Kind {
	case api.AlertQuorumLost, api.AlertQuorumAtRisk, api.AlertServerDown, api.AlertDiskFull, api.AlertDataLost:
		return true
	}
	return a.Kind == api.AlertUnwell && a.Node != ""
}

// allowance holds the times of the last messages, oldest first.
type allowance []time.Time

// recent counts the messages of the last hour.
func (a allowance) recent(now time.Time) (n int) {
	for _, at := range a {
		if now.Sub(at).Abs() < time.Hour { // the last leader's clock may be ahead
			n++
		}
	}
	return n
}

func (a allowance) open(now time.Time) bool {
	return a.recent(now) < burst || now.Sub(a[len(a)-1]).Abs() >= slowGap
}

// ending is what the state knows about the end of an alert.
type ending struct {
	at   time.Time     // zero if it is unknown
	calm time.Duration // how long the alert must be gone at least
}

// ledger is what a receiver has been told, and has yet to be. Its methods read no clock.
type ledger struct {
	Audience  uint64             `json:"audience"`
	Entries   []entry            `json:"entries,omitempty"`
	Sent      allowance          `json:"sent,omitempty"`
	SentGrave allowance          `json:"sent_grave,omitempty"`
	Status    api.ReceiverStatus `json:"status,omitzero"`

	untracked int       // alerts beyond maxPerKind
	newsSince time.Time // zero while the receiver knows everything
	postedAt  time.Time // of the last message or refresh
}

// observe takes in the alerts that hold. An alert must be gone for r.After, and for its calm, until it has ended.
// It reports whether an alert has come, gone or become due, which the next leader must know.
func (l *ledger) observe(r receiver, holding []api.Alert, endOf func(api.Alert) ending, now time.Time) (changed bool) {
	ownFailure := problemOf("receiver "+r.Name, api.StateFailed) // it would be over when it arrives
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
		case !r.wants(a), a.Problem == ownFailure:
		case known:
			a.Since = l.Entries[i].Since
			l.Entries[i].Alert, holds[k] = a, true
		case perKind[a.Kind] < maxPerKind:
			perKind[a.Kind]++
			l.Entries, holds[k], changed = append(l.Entries, entry{Alert: a}), true, true
		default:
			l.untracked++
		}
	}
	for i := range l.Entries {
		e := &l.Entries[i]
		was := *e
		if holds[keyOf(e.Alert)] {
			e.Broken, e.heldAt = e.Broken || !e.Gone.IsZero(), now
			e.Gone, e.Ended, e.Due = time.Time{}, false, e.Due || now.Sub(e.Since) >= r.After.Std()
		} else {
			e.miss(endOf(e.Alert), r.After.Std(), now)
		}
		changed = changed || e.Due != was.Due || e.Ended != was.Ended || !e.Gone.Equal(was.Gone)
	}
	l.Entries = slices.DeleteFunc(l.Entries, func(e entry) bool { return e.Ended && !e.Due })
	slices.SortFunc(l.Entries, func(a, b entry) int { return byUrgency(a.Alert, b.Alert) })
	if !slices.ContainsFunc(l.Entries, entry.news) {
		l.newsSince = time.Time{}
	} else if l.newsSince.IsZero() {
		l.newsSince = now
	}
	return changed
}

// miss notes that the alert does not hold. The state's time of the end counts, unless the alert was seen long after it.
func (e *entry) miss(end ending, after time.Duration, now time.Time) {
	if e.Gone.IsZero() {
		e.Gone = now.UTC()
		if end.at.After(e.Since) && end.at.Before(now) && e.heldAt.Before(end.at.Add(2*settleTime)) {
			e.Gone = end.at.UTC()
		}
	}
	e.Ended = now.Sub(e.Gone) >= max(after, end.calm)
}

// idle reports whether the receiver neither has nor awaits an alert.
func (l *ledger) idle() bool {
	return !slices.ContainsFunc(l.Entries, func(e entry) bool { return e.Due })
}

// payer returns the allowance that the next message counts against. Only grave news uses up SentGrave.
func (l *ledger) payer(now time.Time) *allowance {
	if l.SentGrave.open(now) && slices.ContainsFunc(l.Entries, func(e entry) bool { return e.news() && grave(e.Alert) }) {
		return &l.SentGrave
	}
	return &l.Sent
}

// next returns the message that is due, if one is.
func (l *ledger) next(r receiver, now time.Time) (m message, due bool) {
	if l.idle() {
		return m, false
	}
	news, payer := !l.newsSince.IsZero(), l.payer(now)
	sinceLast := now.Sub(l.Status.DeliveredAt).Abs()
	switch {
	case news && younger(l.newsSince, now, min(max(r.After.Std(), leastGather), mostGather)):
	case r.Type == api.ReceiverAlertmanager: // it groups, repeats and limits by itself
		due = news || !younger(l.postedAt, now, refreshEvery) && slices.ContainsFunc(l.Entries, func(e entry) bool { return e.Told })
	case !payer.open(now):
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
		case e.Told && e.Gone.IsZero():
			m.Still = append(m.Still, e)
		case e.Told:
			m.Quiet = append(m.Quiet, e)
		case e.Gone.IsZero():
			m.Started = append(m.Started, e)
		}
	}
	if r.Type != api.ReceiverAlertmanager && payer.recent(now)+1 >= burst {
		about, others := "", " News of servers, the quorum, disks and lost data is counted apart."
		if payer == &l.SentGrave {
			about, others = " about servers, the quorum, disks and lost data", ""
		}
		m.Note = fmt.Sprintf("A receiver gets at most %d messages an hour%s. The next one waits for %s, and has what happens until then.%s",
			maxPerHour, about, api.Duration(slowGap), others)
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
	payer := l.payer(now)
	*payer = append((*payer)[max(0, len(*payer)-burst+1):], now.UTC())
	l.Entries = slices.DeleteFunc(l.Entries, func(e entry) bool { return e.Ended })
	for i := range l.Entries {
		e := &l.Entries[i]
		e.Told = e.Told || e.news()
	}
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
