package certificates

import (
	"cmp"
	"slices"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/hostname"
)

// The limits of Let's Encrypt, from letsencrypt.org/docs/rate-limits. Other authorities say when to
// come back by themselves.
const (
	week = 7 * 24 * time.Hour
	// newPerWeek bounds the first certificates below one registered domain. Renewals do not count.
	newPerWeek = 50
	ordersSpan = 3 * time.Hour
	// ordersPerSpan is below the account's 300, because a leader that dies has not recorded its last orders.
	ordersPerSpan = 280
)

// order is a want that needs a certificate now.
type order struct {
	want
	*record // empty if the state has none
	// renewal says that the same authority has certified the names before.
	renewal bool
	// at is when its turn comes. overWeekly says that the weekly limit is the reason for the wait.
	at         time.Time
	overWeekly bool
}

// queueInput is all that the queue depends on.
type queueInput struct {
	wants    []want
	records  map[string]*record
	settings api.ACME
	now      time.Time
	// Only the leader knows these, by first name.
	running map[string]bool
	visited map[string]time.Time
}

// queue returns the orders that are due, in the order of their turns. It is pure.
func queue(in queueInput) []order {
	var due []order
	for _, w := range in.wants {
		r := cmp.Or(in.records[w.names[0]], noRecord)
		if at, renews := renewsAt(r, in.settings, in.now); !renews || at.After(in.now) {
			continue
		}
		if at, ok := in.visited[w.names[0]]; ok && w.rank > rankVisited {
			w.rank, w.lastUse = rankVisited, at
		}
		due = append(due, order{want: w, record: r, renewal: r.Directory == in.settings.Directory})
	}
	slices.SortFunc(due, func(a, b order) int {
		if c := cmp.Compare(in.urgency(&a), in.urgency(&b)); c != 0 {
			return c
		}
		if a.renewal && b.renewal {
			return cmp.Or(a.NotAfter.Compare(b.NotAfter), cmp.Compare(a.names[0], b.names[0]))
		}
		return cmp.Or(cmp.Compare(a.rank, b.rank), b.lastUse.Compare(a.lastUse), cmp.Compare(a.names[0], b.names[0]))
	})
	spent := spentIn(in)
	for i := range due {
		spent.assign(&due[i], in)
	}
	slices.SortStableFunc(due, func(a, b order) int { return a.at.Compare(b.at) })
	return due
}

var noRecord = &record{}

// renewsAt returns when a record needs its next certificate. A test certificate replaces no trusted one.
func renewsAt(r *record, settings api.ACME, now time.Time) (time.Time, bool) {
	switch {
	case r.Directory == settings.Directory && !r.Forced && r.StoredAt.Sub(now) > time.Hour: // by a clock that was wrong
		return r.NotAfter.Add(-r.lifetime() / 3), true
	case r.Directory == settings.Directory && !r.Forced:
		return r.RenewAt, true
	case r.Directory != settings.Directory && settings.Directory == api.LetsEncryptStaging && r.usable(now):
		return time.Time{}, false
	default:
		return now, true
	}
}

// urgency puts a host without a certificate before a renewal, unless that one is running out of time.
func (in *queueInput) urgency(o *order) int {
	switch {
	case in.running[o.names[0]]:
		return 0
	case !o.renewal:
		return 2
	case o.Forced || o.NotAfter.Sub(in.now) < o.lifetime()/6:
		return 1
	default:
		return 3
	}
}

// window counts events against a limit of most within span. The zero window allows everything.
type window struct {
	most  int
	span  time.Duration
	times []time.Time // ascending
}

// next returns the earliest time for another event.
func (w *window) next(now time.Time) time.Time {
	if w.most == 0 || len(w.times) < w.most {
		return now
	}
	return latest(now, w.times[len(w.times)-w.most].Add(w.span))
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// spent is what the cluster has used of the authority's limits.
type spent struct {
	limited bool
	orders  window
	weekly  map[string]*window // by registered domain
}

func spentIn(in queueInput) *spent {
	s := &spent{limited: in.settings.Directory == api.LetsEncrypt, weekly: map[string]*window{}}
	if public(in.settings.Directory) {
		s.orders = window{most: ordersPerSpan, span: ordersSpan}
	}
	// A time far ahead is from a clock that was wrong. It must not hold orders back until it comes.
	counts := func(t time.Time, span time.Duration) bool { return in.now.Sub(t).Abs() < span }
	for name, r := range in.records {
		for _, t := range r.Tries {
			if counts(t, ordersSpan) {
				s.orders.times = append(s.orders.times, t)
			}
		}
		if r.Directory == in.settings.Directory && counts(r.FirstAt, week) {
			w := s.weeklyOf(name)
			w.times = append(w.times, r.FirstAt)
		}
	}
	slices.SortFunc(s.orders.times, time.Time.Compare)
	for _, w := range s.weekly {
		slices.SortFunc(w.times, time.Time.Compare)
	}
	return s
}

func (s *spent) weeklyOf(name string) *window {
	if !s.limited {
		return &window{}
	}
	domain := hostname.Registered(name)
	if s.weekly[domain] == nil {
		s.weekly[domain] = &window{most: newPerWeek, span: week}
	}
	return s.weekly[domain]
}

// never is the turn of an order that the authority would refuse.
var never = time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC)

// assign gives an order its turn. An order that waits for anything else takes no turn from others.
func (s *spent) assign(o *order, in queueInput) {
	running := in.running[o.names[0]]
	if o.refusal != "" {
		o.at = never
		return
	}
	if wait := o.RetryAt.Sub(in.now); !running && o.Settings == in.settings.Revision && wait > 0 && wait <= longestWait {
		o.at = o.RetryAt
		return
	}
	weekly := &window{}
	if !o.renewal {
		weekly = s.weeklyOf(o.names[0])
	}
	o.at = weekly.next(in.now)
	if o.overWeekly = o.at.After(in.now); !o.overWeekly {
		o.at = s.orders.next(in.now)
	}
	if o.Astray && !running {
		return
	}
	if weekly.times = append(weekly.times, o.at); !o.overWeekly || running {
		s.orders.times = append(s.orders.times, o.at)
	}
}

// longestWait bounds the wait after a failure, whatever the authority or a wrong clock says.
const longestWait = week

// retryAfter returns the wait after so many failed orders. It stays below Let's Encrypt's five failed
// validations an hour, and gives a short-lived certificate enough attempts.
func retryAfter(failures int, have *issued) time.Duration {
	wait := min(time.Minute<<(2*min(failures-1, 5)), 6*time.Hour)
	if have.exists() {
		wait = min(wait, have.lifetime()/24)
	}
	return wait
}

// renewalTime spreads renewals over the tenth of the lifetime that ends when a third is left. share is
// from 0 to 1.
func renewalTime(c *issued, share float64) time.Time {
	return c.boundRenewal(c.NotAfter.Add(-c.lifetime()/3 - time.Duration(share*float64(c.lifetime()/10))))
}

// boundRenewal leaves time for attempts. It also keeps a wrong clock, or an authority that always says
// "now", from renewing without pause.
func (c *issued) boundRenewal(at time.Time) time.Time {
	if last := c.NotAfter.Add(-c.lifetime() / 6); at.After(last) {
		at = last
	}
	return latest(at, c.StoredAt.Add(min(time.Hour, c.lifetime()/4)))
}
