package chaos

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/acmetest"
)

// shortLife is the lifetime of the certificates. The authority advises to renew at once, which ten does after
// a quarter of it. A minute then remains for elections and the order: a starved machine has needed 30 s.
const shortLife = 80 * time.Second

// TestHTTPSRenewals: visitors come to all servers on new connections while certificates are renewed, every
// server is upgraded, and the leader is cut off in the middle of a renewal.
func TestHTTPSRenewals(t *testing.T) {
	s := startSite(t, shortLife)
	s.hurry.Store(true)
	s.admit(s.follower())
	v := s.visitors()
	defer v.end()
	s.upgradeAll()
	s.cutOrderer(v)
	s.until("every visitor sees two renewals", 3*patience, v.renewed)
	v.end()
	visits, excused, least := 0, 0, shortLife
	for _, one := range v.all {
		visits, excused, least = visits+one.visits, excused+one.excused, min(least, one.least)
	}
	t.Logf("%d visits under %d issues, %d excused across the partition; every certificate shown had at least %s left",
		visits, s.ca.Issued.Load(), excused, least.Round(100*time.Millisecond))
}

// upgradeAll replaces ten on one server after the other.
func (s *site) upgradeAll() {
	begin := time.Now()
	for _, m := range s.nodes {
		if _, err := m.ten("upgrade", "--binary", nextBinary); err != nil {
			s.t.Fatal(err)
		}
		var now api.Telemetry
		m.must("GET", "/api/telemetry", nil, &now)
		s.t.Cleanup(func() { _ = syscall.Kill(now.PID, syscall.SIGKILL) })
		s.until("all is well", 2*patience, s.well)
	}
	s.versions(nextBinary)
	s.t.Logf("three upgrades in %s", since(begin))
}

// cutOrderer cuts the leader off when it asks for a renewed certificate, which it then can't store.
func (s *site) cutOrderer(v *visitors) {
	caught, release := s.catch(acmetest.FinalizePath, func() {})
	cut, rest, host := caught.by, s.others(caught.by), caught.names[0]
	s.admit(rest[0])
	healed := v.cutOff(cut)
	begin := time.Now()
	cut.deafTo(rest...)
	for _, m := range rest {
		m.deafTo(cut)
	}
	release()
	// A certificate's times are whole seconds. The one before is a quarter of its life older.
	fresh := func(c *x509.Certificate) bool { return c.NotBefore.After(caught.at.Add(-time.Second)) }
	s.awaitCertificate(rest, host, fresh)
	s.t.Logf("%s cut off in a renewal: both others show a new certificate after %s", cut.name, since(begin))
	s.heal()
	s.awaitCertificate(s.nodes, host, fresh)
	s.until("all is well", 2*patience, s.well)
	for _, one := range v.all {
		s.until("a page after the partition", patience, func() error {
			_, err := s.visit(s.t.Context(), one.through, one.host, one.id)
			return err
		})
	}
	healed()
}

// visitors is one client for each instance and each server.
type visitors struct {
	*site
	stop context.CancelFunc
	wg   sync.WaitGroup

	mu       sync.Mutex
	all      []*visitor
	cut      *machine  // the server that is or was cut off
	healedAt time.Time // zero while it is
}

// visitor asks one server for one instance, again and again.
type visitor struct {
	id, host       string
	through, owner *machine

	visits, excused, failed int
	certificates            map[string]bool // by serial number
	firstEnd, last          time.Time       // of its first certificate; of its last good visit
	least                   time.Duration   // that a certificate had left
}

// visitors makes three instances, and starts the clients once all servers show their certificates.
func (s *site) visitors() *visitors {
	v := &visitors{site: s}
	for i := range 3 {
		s.addInstance(fmt.Sprint("i", i))
	}
	var list []*api.Instance
	var cluster api.ClusterStatus
	for i := range 3 {
		s.awaitCertificate(s.nodes, fmt.Sprintf("i%d.app.%s", i, siteDomain), func(*x509.Certificate) bool { return true })
	}
	s.until("all is well", 2*patience, s.well)
	s.door.must("GET", "/api/instances", nil, &list)
	s.door.must("GET", "/api/cluster", nil, &cluster)
	for _, in := range list {
		host := in.ID + ".app." + siteDomain
		s.awaitPage(host, in.ID)
		for _, m := range s.nodes {
			v.all = append(v.all, &visitor{id: in.ID, host: host, through: m, owner: s.machineOf(cluster, in.Node), certificates: map[string]bool{}, least: shortLife})
		}
	}
	ctx, stop := context.WithCancel(s.t.Context())
	v.stop = stop
	for _, one := range v.all {
		v.wg.Go(func() { v.run(ctx, one) })
	}
	return v
}

func (s *site) machineOf(c api.ClusterStatus, id string) *machine {
	for _, member := range c.Members {
		for _, m := range s.nodes {
			if member.ID == id && member.Name == m.name {
				return m
			}
		}
	}
	s.t.Fatalf("no machine has the id %q", id)
	return nil
}

func (v *visitors) end() {
	v.stop()
	v.wg.Wait()
}

func (v *visitors) run(ctx context.Context, one *visitor) {
	pace := time.NewTicker(100 * time.Millisecond)
	defer pace.Stop()
	for range pace.C {
		begin := time.Now()
		c, err := v.visit(ctx, one.through, one.host, one.id)
		if ctx.Err() != nil {
			return
		}
		v.note(one, begin, c, err)
	}
}

func (v *visitors) note(one *visitor, begin time.Time, c *x509.Certificate, err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	one.visits++
	_, badCertificate := errors.AsType[*tls.CertificateVerificationError](err)
	across := (one.through == v.cut) != (one.owner == v.cut) && (v.healedAt.IsZero() || begin.Before(v.healedAt))
	switch {
	case err == nil:
		if one.firstEnd.IsZero() {
			one.firstEnd = c.NotAfter
		}
		one.certificates[c.SerialNumber.String()] = true
		one.last, one.least = begin, min(one.least, c.NotAfter.Sub(begin))
	case across && !badCertificate && !errors.Is(err, errNoRedirect):
		one.excused++
	default:
		if one.failed++; one.failed <= 3 {
			v.t.Errorf("a visit from %s to %s failed: %v", begin.Format(time.StampMilli), time.Now().Format(time.StampMilli), err)
		}
	}
}

// cutOff excuses the visits that would cross the partition, until healed is called.
func (v *visitors) cutOff(m *machine) (healed func()) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.cut = m
	return func() {
		v.mu.Lock()
		defer v.mu.Unlock()
		v.healedAt = time.Now()
	}
}

// renewed also waits for the end of the first certificates, unless the run is short.
func (v *visitors) renewed() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, one := range v.all {
		if len(one.certificates) < 3 || !one.last.After(v.healedAt) || !*short && !one.last.After(one.firstEnd) {
			return fmt.Errorf("%s at %s: %d certificates, the last good visit at %s", one.host, one.through.name, len(one.certificates), one.last.Format(time.StampMilli))
		}
	}
	return nil
}
