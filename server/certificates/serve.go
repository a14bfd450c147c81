package certificates

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/mholt/acmez/v3"
	"github.com/mholt/acmez/v3/acme"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/sealed"
	"github.com/tenement-fleet/tenement/consensus/state"
	"github.com/tenement-fleet/tenement/internal/within"
	"github.com/tenement-fleet/tenement/server/peering"
)

// served is a certificate that is ready for handshakes.
type served struct {
	leaf     *x509.Certificate
	revision uint64 // of its record
	test     bool   // browsers do not trust it
	plain    tls.Certificate
	stapled  atomic.Pointer[staple]
}

func (s *served) valid(now time.Time) bool { return s != nil && now.Before(s.leaf.NotAfter) }

// TLSConfig returns the configuration of a TLS port, which outlives the keepers that current returns.
func TLSConfig(current func() *Keeper) *tls.Config {
	return &tls.Config{
		MinVersion:         tls.VersionTLS12,
		GetCertificate:     func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) { return current().certificateFor(hello) },
		GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) { return current().configForAuthority(hello) },
		WrapSession: func(c tls.ConnectionState, s *tls.SessionState) ([]byte, error) {
			return current().tickets.Load().EncryptTicket(c, s)
		},
		UnwrapSession: func(ticket []byte, c tls.ConnectionState) (*tls.SessionState, error) {
			return current().tickets.Load().DecryptTicket(ticket, c)
		},
	}
}

// certificateFor orders nothing and waits for nothing.
func (k *Keeper) certificateFor(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	if !k.cfg.Enabled {
		return k.cfg.Fallback(hello)
	}
	host, now := strings.ToLower(hello.ServerName), k.cfg.Now()
	s := k.find(host, now)
	if !s.valid(now) && k.cfg.Knows(host) {
		offer(k.unserved, host)
	}
	if s == nil {
		return k.cfg.Fallback(hello)
	}
	return k.withStaple(s, now), nil
}

// find returns a host's best certificate, or nil. One that has ended beats none: this clock may be wrong.
func (k *Keeper) find(host string, now time.Time) (best *served) {
	if s := k.fileFor(host, now); s != nil {
		return s
	}
	for _, name := range [...]string{host, wildcardOver(host), "*." + host} {
		if s := k.ordered(name); s != nil && covers(s.leaf, host) && s.beats(best, now) {
			best = s
		}
	}
	if best == nil {
		return k.fileFor(host, time.Time{})
	}
	return best
}

func (s *served) beats(other *served, now time.Time) bool {
	switch {
	case other == nil:
		return true
	case s.valid(now) != other.valid(now):
		return s.valid(now)
	case s.test != other.test:
		return other.test
	default:
		return s.leaf.NotBefore.After(other.leaf.NotBefore)
	}
}

// covers accepts a wildcard as a host too.
func covers(leaf *x509.Certificate, host string) bool {
	_, parent, _ := strings.Cut(host, ".")
	return slices.ContainsFunc(leaf.DNSNames, func(name string) bool {
		below, wildcard := strings.CutPrefix(name, "*.")
		return strings.EqualFold(name, host) || wildcard && strings.EqualFold(below, parent)
	})
}

// ordered returns the certificate of a record, or nil. A record is opened at its first use, so a start
// costs nothing for each host.
func (k *Keeper) ordered(name string) *served {
	v := k.cfg.State.View()
	revision := sealed.Revision(v, recordPrefix+name)
	if revision == 0 {
		return nil
	}
	known, _ := k.parsed.Load(name)
	s, _ := known.(*served)
	if s == nil || s.revision != revision {
		s = parse(k.recordIn(v, name))
		if k.parses.Add(1)%parsedAtMost == 0 {
			k.forgetParsed(v)
		}
		k.parsed.Store(name, s)
	}
	if s.leaf == nil {
		return nil
	}
	return s
}

// parsedAtMost bounds the memory of opened records. Opening one again costs less than a handshake.
const parsedAtMost = 1000

// forgetParsed keeps only the certificates with a responder, which would have to be asked again.
func (k *Keeper) forgetParsed(v *state.View) {
	for key, value := range k.parsed.Range {
		name, _ := key.(string)
		if s, _ := value.(*served); s.stapled.Load() == nil || sealed.Revision(v, recordPrefix+name) == 0 {
			k.parsed.Delete(key)
		}
	}
}

// parse leaves the leaf nil for a record without a certificate.
func parse(r *record) *served {
	s := &served{revision: r.revision, test: r.Directory == api.LetsEncryptStaging}
	if len(r.Chain) == 0 {
		return s
	}
	key, keyErr := x509.ParsePKCS8PrivateKey(r.Key)
	if leaf, err := x509.ParseCertificate(r.Chain[0]); err == nil && keyErr == nil {
		s.leaf, s.plain = leaf, tls.Certificate{Certificate: r.Chain, PrivateKey: key, Leaf: leaf}
	}
	return s
}

// configForAuthority answers TLS-ALPN-01 (RFC 8737). It returns nil for everybody else.
func (k *Keeper) configForAuthority(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	if len(hello.SupportedProtos) != 1 || hello.SupportedProtos[0] != acmez.ACMETLS1Protocol {
		return nil, nil
	}
	host := strings.ToLower(hello.ServerName)
	open := k.openChallenge(hello.Context(), host)
	if open.Token == "" {
		return nil, errors.New("no challenge is open for this host")
	}
	c, err := acmez.TLSALPN01ChallengeCert(acme.Challenge{Identifier: acme.Identifier{Type: "dns", Value: host}, KeyAuthorization: open.KeyAuthorization})
	if err != nil {
		return nil, err
	}
	return &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{*c}, NextProtos: hello.SupportedProtos, SessionTicketsDisabled: true}, nil
}

// leaderWait bounds a question to the leader.
const leaderWait = 3 * time.Second

// openChallenge asks the leader, since the authority may come to any server.
func (k *Keeper) openChallenge(ctx context.Context, host string) peering.Challenge {
	if sealed.Revision(k.cfg.State.View(), sealedSettings) == 0 || len(host) > 253 {
		return peering.Challenge{}
	}
	ctx, cancel := context.WithTimeout(ctx, leaderWait)
	defer cancel()
	c, _ := peering.OpenChallenge.Try(ctx, k.cfg.Calls, peering.HostQuery{Host: host}) // without a leader none is open
	return c
}

// Challenge implements peering.Certificates.
func (k *Keeper) Challenge(host string) peering.Challenge {
	open, _ := k.challenges.Load(host)
	c, _ := open.(peering.Challenge)
	return c
}

// Visited implements peering.Certificates.
func (k *Keeper) Visited(host string) { offer(k.visits, host) }

func (k *Keeper) tellLeader(ctx context.Context, host string) {
	ctx, cancel := context.WithTimeout(ctx, leaderWait)
	defer cancel()
	_, _ = peering.HostVisited.Try(ctx, k.cfg.Calls, peering.HostQuery{Host: host}) // only a hint
}

// reportVisits tells the leader of each host once a minute at most.
func (k *Keeper) reportVisits(ctx context.Context) {
	told := map[string]bool{}
	forget := time.NewTicker(time.Minute)
	defer forget.Stop()
	for {
		select {
		case host := <-k.unserved:
			if !told[host] && sealed.Revision(k.cfg.State.View(), sealedSettings) != 0 {
				told[host] = true
				k.tellLeader(ctx, host)
			}
		case <-forget.C:
			clear(told)
		case <-ctx.Done():
			return
		}
	}
}

// rotateTickets derives the keys of session tickets from the cluster's secret and the day, so that any
// server resumes another's session. The neighbouring days allow for clocks that differ.
func (k *Keeper) rotateTickets() {
	var keys [][32]byte
	today := k.cfg.Now().Unix() / (24 * 60 * 60)
	for _, day := range []int64{today, today - 1, today + 1} {
		keys = append(keys, k.cfg.Keyring.Derive("session tickets "+strconv.FormatInt(day, 10))...)
	}
	c := &tls.Config{MinVersion: tls.VersionTLS12}
	c.SetSessionTicketKeys(keys)
	k.tickets.Store(c)
}

func (k *Keeper) keepTickets(ctx context.Context) {
	for within.Pause(ctx, time.Minute) {
		k.rotateTickets()
	}
}
