package certificates

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"time"

	"github.com/go-acme/lego/v5/challenge"
	"github.com/go-acme/lego/v5/challenge/dns01"
	legolog "github.com/go-acme/lego/v5/log"
	"github.com/mholt/acmez/v3/acme"
	"golang.org/x/sync/semaphore"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/within"
)

// errProvider marks the errors of a DNS provider.
var errProvider = errors.New("the DNS provider")

const (
	leastPropagation = 2 * time.Minute
	providerWait     = 2 * time.Minute // for one call
	cleanUpWait      = 5 * time.Second // after the order was cancelled
)

// dnsProvider writes the TXT records by which a domain's owner proves it.
type dnsProvider struct {
	challenge.Provider
	// one allows one call at a time: some providers read a zone and write it back whole.
	one *semaphore.Weighted
	// propagation bounds the wait for the zone's name servers.
	propagation time.Duration
	// between is the pause between two values of one record; 0 if the provider keeps both.
	between time.Duration
}

// newDNSProvider returns nil for settings without a provider. It asks nobody.
func newDNSProvider(a api.ACME) (*dnsProvider, error) {
	if a.DNSProvider == "" {
		return nil, nil
	}
	legolog.SetDefault(slog.New(slog.DiscardHandler)) // it prints to standard output, perhaps with secrets
	p, err := openProvider(a.DNSProvider, a.Secrets.DNS)
	if err != nil {
		return nil, err
	}
	d := &dnsProvider{Provider: p, one: semaphore.NewWeighted(1), propagation: leastPropagation}
	if slow, ok := p.(challenge.ProviderTimeout); ok {
		wait, _ := slow.Timeout()
		d.propagation = max(d.propagation, wait)
	}
	if single, ok := p.(interface{ Sequential() time.Duration }); ok {
		d.between = max(single.Sequential(), time.Millisecond)
	}
	return d, nil
}

// useResolvers tells the providers where to look for zones. The library keeps that for the whole process.
func useResolvers(servers []string) {
	dns01.SetDefaultClient(dns01.NewClient(&dns01.Options{RecursiveNameservers: servers}))
}

func (d *dnsProvider) call(ctx context.Context, c acme.Challenge, f func(ctx context.Context, domain, token, keyAuthorization string) error) error {
	if err := d.one.Acquire(ctx, 1); err != nil {
		return err
	}
	defer d.one.Release(1)
	ctx, cancel := context.WithTimeout(ctx, providerWait)
	defer cancel()
	return f(ctx, c.Identifier.Value, c.Token, c.KeyAuthorization)
}

func (d *dnsProvider) add(ctx context.Context, c acme.Challenge) error {
	err := d.call(ctx, c, d.Present)
	if err == nil {
		return nil
	}
	record := dns01.GetChallengeInfo(ctx, c.Identifier.Value, c.KeyAuthorization)
	if record.EffectiveFQDN != record.FQDN {
		return fmt.Errorf("%w has not added %s: %w: a CNAME leads there from %s; if that is a wildcard's, give this name an empty TXT record",
			errProvider, record.EffectiveFQDN, err, record.FQDN)
	}
	return fmt.Errorf("%w has not added %s: %w: check its variables", errProvider, record.FQDN, err)
}

// remove goes on for a moment after ctx has ended. A record that stays does no harm.
func (d *dnsProvider) remove(ctx context.Context, c acme.Challenge) {
	late, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(cleanUpWait, cancel) })()
	_ = d.call(late, c, d.CleanUp)
}

// await returns once the zone's name servers have the record. A resolver would remember that it was missing.
func (d *dnsProvider) await(ctx context.Context, resolver *net.Resolver, c acme.Challenge) error {
	ctx, cancel := context.WithTimeout(ctx, d.propagation)
	defer cancel()
	record := dns01.GetChallengeInfo(ctx, c.Identifier.Value, c.KeyAuthorization)
	servers := nameServersOf(ctx, resolver, record.EffectiveFQDN)
	for pause := 200 * time.Millisecond; !published(ctx, servers, resolver, record); pause = min(2*pause, 5*time.Second) {
		if !within.Pause(ctx, pause) {
			return fmt.Errorf("%w has added %s, but the domain's name servers lack it after %s: check that the provider hosts this domain",
				errProvider, record.EffectiveFQDN, d.propagation)
		}
	}
	return nil
}

// nameServersOf returns a resolver for each name server of a name's zone that can be found.
func nameServersOf(ctx context.Context, resolver *net.Resolver, name string) (servers []*net.Resolver) {
	zone, err := dns01.DefaultClient().FindZoneByFqdn(ctx, name)
	if err != nil {
		return nil
	}
	hosts, _ := resolver.LookupNS(ctx, zone)
	for _, ns := range hosts {
		var at []string
		addresses, _ := resolver.LookupHost(ctx, ns.Host)
		for _, address := range addresses {
			at = append(at, net.JoinHostPort(address, "53"))
		}
		if len(at) > 0 {
			servers = append(servers, resolverAt(at))
		}
	}
	return servers
}

// published reports whether every name server that answers has the record. If none answers, as behind a
// firewall, the resolver decides.
func published(ctx context.Context, servers []*net.Resolver, resolver *net.Resolver, record dns01.ChallengeInfo) bool {
	ask := func(r *net.Resolver) (has, answered bool) {
		ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
		defer cancel()
		values, err := r.LookupTXT(ctx, record.EffectiveFQDN)
		e, _ := errors.AsType[*net.DNSError](err)
		return slices.Contains(values, record.Value), err == nil || e != nil && e.IsNotFound
	}
	some := false
	for _, server := range servers {
		has, answered := ask(server)
		if answered && !has {
			return false
		}
		some = some || has
	}
	if !some {
		some, _ = ask(resolver)
	}
	return some
}
