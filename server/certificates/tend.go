package certificates

import (
	"context"
	"crypto/x509"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/within"
)

// tendedAtOnce bounds the writes of one call of tend, which holds the orders up.
const tendedAtOnce = 20

// tend removes the records that are of no more use, and announces the ends that nothing averts.
func (l *lead) tend(ctx context.Context, in queueInput) {
	needed, writes := in.needed(), 0
	for name, r := range in.records {
		var err error
		switch days := warningFor(r.NotAfter, in.now); {
		case !needed(name) && !l.running[name] && r.spent(in.now):
			err = l.cfg.State.DeleteSealed(ctx, recordPrefix+name, r.revision)
		case needed(name) && r.exists() && days != r.Warned && days != 0 && !in.renews(r):
			if err = l.announce(ctx, r.describe()); err == nil {
				err = l.change(ctx, r.Names, func(r *record) { r.Warned = days })
			}
		default:
			continue
		}
		if writes++; err != nil || writes == tendedAtOnce {
			return // the next step goes on
		}
	}
}

// needed tells the records that hosts depend on. Without settings, those are all that have not ended.
func (in *queueInput) needed() func(name string) bool {
	if in.settings.Email == "" {
		return func(name string) bool { return in.records[name].usable(in.now) }
	}
	names := make(map[string]bool, len(in.wants))
	for _, w := range in.wants {
		names[w.names[0]] = true
	}
	return func(name string) bool { return names[name] }
}

// renews reports whether nothing is known to keep a certificate from its renewal.
func (in *queueInput) renews(r *record) bool {
	_, renews := renewsAt(r, in.settings, in.now)
	return renews && in.settings.Email != "" && r.Problem == "" && r.NotAfter.Sub(in.now) > r.lifetime()/10
}

// spent reports whether a record neither serves nor counts against a limit. Until then it stays, so a
// host that comes back needs no order.
func (r *record) spent(now time.Time) bool {
	return !r.usable(now) && now.Sub(r.FirstAt) >= week && !slices.ContainsFunc(r.Tries, func(t time.Time) bool { return now.Sub(t) < ordersSpan })
}

// warningFor returns 7 or 30 if a certificate ends within so many days; else 0.
func warningFor(notAfter, now time.Time) int {
	for _, days := range []int{7, 30} {
		if notAfter.Sub(now) <= time.Duration(days)*24*time.Hour {
			return days
		}
	}
	return 0
}

func (k *Keeper) announce(ctx context.Context, c api.TLSCertificate) error {
	err := k.cfg.State.CertificateEnding(ctx, c)
	if err == nil {
		k.cfg.Logger.Warn("a certificate is near its end, and nothing renews it", "names", c.Names, "until", c.NotAfter, "problem", c.Problem)
	}
	return err
}

const (
	adviceEvery = 6 * time.Hour          // unless the authority says otherwise
	advicePause = 500 * time.Millisecond // between two questions: 43,000 certificates in six hours
	adviceRest  = 5 * time.Millisecond   // for each certificate, between two rounds
)

// followAdvice asks the authority when to renew each certificate (RFC 9773). It may want that early,
// before it revokes. Only a changed answer is written to the state.
func (l *lead) followAdvice(ctx context.Context, a *authority) {
	type question struct {
		name     string
		notAfter int64
	}
	again := map[question]time.Time{}
	for {
		records, next := l.records(l.cfg.State.View()), map[question]time.Time{}
		rest := max(time.Second, time.Duration(len(records))*adviceRest)
		for _, name := range slices.Sorted(maps.Keys(records)) {
			r := records[name]
			q := question{name, r.NotAfter.Unix()}
			if next[q] = again[q]; r.Directory != l.settings.Directory || !r.usable(l.cfg.Now()) || time.Now().Before(again[q]) {
				continue
			}
			wait, err := l.askAdvice(ctx, a, name)
			if errors.Is(err, acme.ErrUnsupported) || !within.Pause(ctx, advicePause) {
				return
			}
			next[q] = time.Now().Add(min(wait, r.lifetime()/12))
		}
		if again = next; !within.Pause(ctx, rest) {
			return
		}
	}
}

// askAdvice returns when to ask again.
func (l *lead) askAdvice(ctx context.Context, a *authority, name string) (time.Duration, error) {
	asked := l.recordIn(l.cfg.State.View(), name)
	if len(asked.Chain) == 0 {
		return adviceEvery, nil
	}
	leaf, err := x509.ParseCertificate(asked.Chain[0])
	if err != nil {
		return adviceEvery, err
	}
	advice, err := a.client.GetRenewalInfo(ctx, leaf)
	if err != nil {
		return time.Hour, err
	}
	wait, window := adviceEvery, advice.SuggestedWindow
	if advice.RetryAfter != nil {
		wait = min(max(time.Until(*advice.RetryAfter), time.Minute), 24*time.Hour)
	}
	if !asked.RenewAt.Before(asked.boundRenewal(window.Start)) && !asked.RenewAt.After(asked.boundRenewal(window.End)) {
		return wait, nil
	}
	return wait, l.change(ctx, asked.Names, func(r *record) {
		if r.StoredAt.Equal(asked.StoredAt) {
			r.RenewAt = r.boundRenewal(advice.SelectedTime)
		}
	})
}

// Renew implements httpapi.Certificates.
func (k *Keeper) Renew(ctx context.Context, host string) (*api.TLSOrder, error) {
	v, err := k.cfg.State.ConsistentView(ctx)
	if err != nil {
		return nil, err
	}
	settings, err := k.settingsIn(v)
	if err != nil {
		return nil, err
	}
	host = strings.ToLower(strings.TrimSuffix(host, "."))
	in := k.queueInput(v, settings)
	i := slices.IndexFunc(in.wants, func(w want) bool { return slices.Contains(w.names, host) || w.names[0] == wildcardOver(host) })
	if i < 0 {
		return nil, api.Errorf(api.CodeNotFound, "renew %.100q: the cluster orders no certificate for it: 'ten certs' lists those that it does", host)
	}
	w := in.wants[i]
	if w.refusal != "" {
		return nil, api.Errorf(api.CodeConflict, "renew %s: %s", host, w.refusal)
	}
	if _, renews := renewsAt(k.recordIn(v, w.names[0]), settings, in.now); !renews {
		return nil, api.Errorf(api.CodeConflict, "renew %s: a test certificate would replace a trusted one: turn staging off", host)
	}
	if err := k.change(ctx, w.names, func(r *record) { r.Forced, r.failure = true, failure{} }); err != nil {
		return nil, err
	}
	k.tellLeader(ctx, w.names[0])
	return &api.TLSOrder{Names: w.names}, nil
}
