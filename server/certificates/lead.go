package certificates

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/internal/within"
)

const (
	ordersAtOnce = 4
	// orderLimit bounds one order, with the wait for DNS.
	orderLimit = 30 * time.Minute
	// A host that does not lead here is checked again after recheckFirst, and then half as often each time.
	recheckFirst, recheckLast = 2 * time.Second, 5 * time.Minute
	// planRest times the work of a plan is the pause before the next, but at least planPause.
	planRest, planPause = 20, 50 * time.Millisecond
	planEvery           = time.Minute // at least, since clocks jump
)

// Lead orders and renews certificates until ctx ends with this node's leadership.
func (k *Keeper) Lead(ctx context.Context) {
	ctx = k.asNode(ctx)
	for ctx.Err() == nil {
		settings, _ := k.settingsIn(k.cfg.State.View()) // without any, certificates still end
		l := &lead{
			Keeper: k, settings: settings, done: make(chan outcome, ordersAtOnce),
			running: map[string]bool{}, visited: map[string]time.Time{}, held: map[string]hold{},
		}
		l.run(ctx)
	}
}

// lead is the leader's work under one revision of the settings.
type lead struct {
	*Keeper
	settings api.ACME
	work     sync.WaitGroup
	done     chan outcome

	running map[string]bool
	visited map[string]time.Time
	held    map[string]hold
}

// hold delays the next attempt for a name without a write to the state.
type hold struct {
	until time.Time
	pause time.Duration
}

// outcome is the end of an attempt. pause is the least time until the next one.
type outcome struct {
	name        string
	pause       time.Duration
	accountLost bool
}

// run returns when the settings have changed, or the authority has forgotten the account.
func (l *lead) run(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer l.work.Wait()
	defer cancel()
	connected := make(chan *authority, 1)
	if l.settings.Email != "" {
		l.work.Go(func() {
			if a := l.connect(ctx, l.settings); a != nil {
				connected <- a
				l.followAdvice(ctx, a)
			}
		})
	}
	var a *authority
	for {
		v, begin := l.cfg.State.View(), time.Now()
		if now, _ := l.settingsIn(v); now.Revision != l.settings.Revision {
			return
		}
		next := l.step(ctx, v, a)
		if !within.Pause(ctx, min(max(planPause, planRest*time.Since(begin)), 5*time.Second)) {
			return
		}
		select {
		case <-v.Changed():
		case <-time.After(next.Sub(l.cfg.Now())):
		case a = <-connected:
		case host := <-l.visits:
			l.noteVisit(host)
		case o := <-l.done:
			offer(l.done, o) // it has room for every attempt
		case <-ctx.Done():
		}
		if !l.collect() {
			return
		}
	}
}

// collect notes the visits and outcomes that have come. It returns false if the account is lost.
func (l *lead) collect() bool {
	for {
		select {
		case host := <-l.visits:
			l.noteVisit(host)
		case o := <-l.done:
			if o.accountLost {
				return false
			}
			delete(l.running, o.name)
			if o.pause == 0 {
				delete(l.held, o.name)
				continue
			}
			pause := max(o.pause, min(2*l.held[o.name].pause, recheckLast))
			l.held[o.name] = hold{l.cfg.Now().Add(pause), pause}
		default:
			return true
		}
	}
}

// noteVisit moves a host forward. A visitor that arrives here also hints that its DNS is right by now.
func (l *lead) noteVisit(host string) {
	now := l.cfg.Now()
	l.visited[host] = now
	if h, ok := l.held[host]; ok && h.until.Sub(now) <= recheckLast {
		l.held[host] = hold{pause: h.pause}
	}
}

// step starts the orders whose turn it is. It returns when to look again.
func (l *lead) step(ctx context.Context, v *state.View, a *authority) time.Time {
	in := l.queueInput(v, l.settings)
	in.running, in.visited = l.running, l.visited
	next := in.now.Add(planEvery)
	sooner := func(t time.Time) {
		if t.After(in.now) && t.Before(next) {
			next = t
		}
	}
	due := map[string]bool{}
	for _, o := range queue(in) {
		name := o.names[0]
		due[name] = true
		at := o.at
		if until := l.held[name].until; until.Sub(in.now) <= longestWait {
			at = latest(at, until)
		}
		if sooner(at); a != nil && !at.After(in.now) && !l.running[name] && len(l.running) < ordersAtOnce {
			l.running[name] = true
			l.work.Go(func() { l.done <- l.attempt(ctx, a, o) })
		}
	}
	maps.DeleteFunc(l.visited, func(name string, _ time.Time) bool { return !due[name] })
	maps.DeleteFunc(l.held, func(name string, _ hold) bool { return !due[name] })
	for _, r := range in.records {
		sooner(r.RenewAt)
	}
	l.tend(ctx, in)
	return next
}

func (k *Keeper) queueInput(v *state.View, settings api.ACME) queueInput {
	in := queueInput{records: k.records(v), settings: settings, now: k.cfg.Now().UTC()}
	if settings.Email != "" {
		in.wants = wanted(v, k.cfg.Domain, k.cfg.Subdomains, settings, k.inFile(in.now))
	}
	return in
}

// attempt checks a host, orders its certificate and records what came of it.
func (l *lead) attempt(ctx context.Context, a *authority, o order) outcome {
	out := outcome{name: o.names[0]}
	bounded, cancel := context.WithTimeout(ctx, orderLimit)
	defer cancel()
	way, err := l.wayTo(bounded, a, o)
	if err != nil {
		if out.pause = recheckFirst; ctx.Err() == nil && (err.Error() != o.Problem || !o.Astray) {
			l.cfg.Logger.Warn("a host gets no certificate yet", "host", out.name, "reason", err)
			l.note(ctx, o, func(r *record) { r.Problem, r.Astray = err.Error(), true })
		}
		return out
	}
	begin := l.cfg.Now().UTC()
	c, err := a.obtain(bounded, o.names, way.methods, l.replaced(o))
	switch {
	case err == nil:
		l.cfg.Logger.Info("a certificate was obtained", "names", o.names, "issuer", c.Issuer, "until", c.NotAfter, "renewal", o.renewal)
		// A leader that was deposed meanwhile passes the certificate on: the next order would count again.
		if !l.note(context.WithoutCancel(ctx), o, func(r *record) { r.succeed(c, begin, l.cfg.Now().UTC(), rand.Float64()) }) { //nolint:gosec // spreads renewals
			out.pause = time.Hour
		}
	case errors.Is(err, errAccountLost):
		out.accountLost = true
	case ctx.Err() == nil:
		problem := hideSecrets(l.settings, err.Error()+way.doubt)
		l.cfg.Logger.Warn("a certificate was not obtained", "names", o.names, "error", problem)
		if !l.note(ctx, o, func(r *record) { r.fail(problem, begin, l.cfg.Now().UTC(), askedToWait(err), l.settings.Revision) }) {
			out.pause = 15 * time.Minute
		}
	}
	return out
}

func (l *lead) note(ctx context.Context, o order, f func(*record)) bool {
	err := l.change(ctx, o.names, f)
	if err != nil && ctx.Err() == nil {
		l.cfg.Logger.Error("the outcome of an order is not recorded", "names", o.names, "error", err)
	}
	return err == nil
}

// replaced returns the certificate that a renewal replaces, or nil.
func (l *lead) replaced(o order) []byte {
	if r := l.recordIn(l.cfg.State.View(), o.names[0]); o.renewal && len(r.Chain) > 0 {
		return r.Chain[0]
	}
	return nil
}

func (r *record) succeed(c issued, begin, now time.Time, share float64) {
	if r.Directory != c.Directory {
		r.FirstAt = now
	}
	c.StoredAt = now
	c.RenewAt = renewalTime(&c, share)
	r.issued, r.failure, r.Forced = c, failure{}, false
	r.addTry(begin)
}

func (r *record) fail(problem string, begin, now time.Time, wait time.Duration, settings uint64) {
	if r.Settings != settings {
		r.Failures = 0
	}
	r.failure = failure{Problem: problem, Failures: r.Failures + 1, Settings: settings}
	r.RetryAt = now.Add(min(max(wait, retryAfter(r.Failures, &r.issued)), longestWait))
	r.addTry(begin)
}

func (r *record) addTry(at time.Time) {
	r.Tries = append(slices.DeleteFunc(r.Tries, func(t time.Time) bool { return at.Sub(t).Abs() >= ordersSpan }), at)
}
