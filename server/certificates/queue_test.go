package certificates

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

const day = 24 * time.Hour

var epoch = time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)

func input(names ...string) queueInput {
	in := queueInput{records: map[string]*record{}, settings: api.ACME{Email: "ops@example.com", Directory: api.LetsEncrypt, Revision: 1}, now: epoch}
	for _, name := range names {
		in.wants = append(in.wants, want{names: []string{name}, rank: rankAsleep})
	}
	return in
}

// certify records a certificate of 90 days.
func (in *queueInput) certify(name string, share float64) *record {
	if in.records[name] == nil {
		in.records[name] = &record{Names: []string{name}}
	}
	in.records[name].succeed(issued{Directory: in.settings.Directory, NotBefore: in.now, NotAfter: in.now.Add(90 * day)}, in.now, in.now, share)
	return in.records[name]
}

// ready returns the names whose turn it is.
func (in *queueInput) ready() (names []string) {
	for _, o := range queue(*in) {
		if !o.at.After(in.now) {
			names = append(names, o.names[0])
		}
	}
	return names
}

// bucket is a limit as Let's Encrypt describes it: it starts full and refills evenly.
type bucket struct {
	used float64
	at   time.Time
}

func (b *bucket) take(now time.Time, size float64, span time.Duration) bool {
	b.used, b.at = max(0, b.used-size*float64(now.Sub(b.at))/float64(span))+1, now
	return b.used <= size
}

// TestTenThousandHosts: 9,800 tenants' domains and 200 hosts of one domain get their certificates, and renew them.
func TestTenThousandHosts(t *testing.T) {
	var names []string
	for i := range 10_000 {
		if names = append(names, fmt.Sprintf("www.customer%d.com", i)); i < 200 {
			names[i] = fmt.Sprintf("t%d.notes.example.com", i)
		}
	}
	in, random := input(names...), rand.New(rand.NewPCG(1, 2))
	var account, domain bucket
	orders, leastLeft := 0, 90*day
	for ; in.now.Before(epoch.Add(100 * day)); in.now = in.now.Add(ordersSpan) {
		for _, name := range in.ready() {
			if have := in.records[name]; have != nil {
				leastLeft = min(leastLeft, have.NotAfter.Sub(in.now))
			} else if strings.HasSuffix(name, ".example.com") && !domain.take(in.now, 50, week) {
				t.Fatalf("%s: too many certificates for one domain", in.now)
			}
			if orders++; !account.take(in.now, 300, 3*time.Hour) {
				t.Fatalf("%s: too many orders", in.now)
			}
			in.certify(name, random.Float64())
		}
	}
	for _, name := range names {
		if r := in.records[name]; r == nil || !r.usable(in.now) {
			t.Fatalf("%s has no certificate", name)
		}
	}
	if t.Logf("%d orders; the latest renewal came %s before the end", orders, leastLeft); leastLeft < 29*day || orders > 2*len(names) {
		t.Error("renewals come late, or too often")
	}
}

func TestOrderOfTheQueue(t *testing.T) {
	in := input("due.com", "idle.com", "recent.com", "awake.com", "visited.com", "urgent.com", "fresh.com", "failed.com", "a_b.com")
	in.wants[2].lastUse, in.wants[3].rank, in.wants[8].refusal = epoch, rankAwake, "no"
	in.visited = map[string]time.Time{"visited.com": epoch}
	for name, age := range map[string]time.Duration{"due.com": 61 * day, "urgent.com": 80 * day, "fresh.com": day} {
		in.now = epoch.Add(-age)
		in.certify(name, 0)
	}
	in.now, in.records["failed.com"] = epoch, &record{}
	in.records["failed.com"].fail("no", epoch, epoch, 0, 1)
	if got, want := in.ready(), strings.Fields("urgent.com visited.com awake.com recent.com idle.com due.com"); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	if in.settings.Revision++; !slices.Contains(in.ready(), "failed.com") {
		t.Error("new settings give a failed order no new attempt")
	}
}

// Domains that don't lead here must not use up the turns of those that do.
func TestAstrayHostsTakeNoTurn(t *testing.T) {
	in := input("z.com")
	for i := range 1000 {
		name := fmt.Sprintf("a%d.com", i)
		in.wants, in.records[name] = append(in.wants, want{names: []string{name}}), &record{failure: failure{Astray: true}}
	}
	if got := in.ready(); len(got) != 1001 {
		t.Errorf("%d may be tried", len(got))
	}
}

func TestStagingReplacesNoTrustedCertificate(t *testing.T) {
	in := input("trusted.com", "new.com")
	in.certify("trusted.com", 0)
	in.settings.Directory = api.LetsEncryptStaging
	if got := in.ready(); !slices.Equal(got, []string{"new.com"}) {
		t.Errorf("staging orders %v", got)
	}
	in.certify("new.com", 0)
	if in.settings.Directory = api.LetsEncrypt; !slices.Equal(in.ready(), []string{"new.com"}) {
		t.Errorf("after staging: %v", in.ready())
	}
}

// A leader whose clock is a year ahead gets certificates that have ended in its eyes.
func TestWrongClockRenewsSlowly(t *testing.T) {
	in := input("a.com")
	r := in.certify("a.com", 0)
	in.now = epoch.Add(365 * day)
	r.succeed(r.issued, in.now, in.now, 0)
	if in.now = in.now.Add(59 * time.Minute); len(in.ready()) != 0 {
		t.Error("it orders again within an hour")
	}
	r.fail("no", in.now, in.now, 0, 1)
	if in.now = epoch.Add(76 * day); len(in.ready()) != 1 {
		t.Error("the wrong clock's times keep a right one from renewing")
	}
}

func TestFailuresStayWithinTheLimit(t *testing.T) {
	var waited time.Duration
	for failures := 1; failures <= 4; failures++ {
		waited += retryAfter(failures, &issued{})
	}
	if last := retryAfter(1000, &issued{}); waited <= time.Hour || last != 6*time.Hour {
		t.Errorf("the fifth order comes after %s, the thousandth after %s more", waited, last)
	}
}

func TestWeeklyLimitIsAnnounced(t *testing.T) {
	for count, text := range map[int]string{29: "", 30: "takes 30 of the 50", 60: "10 hosts below example.com wait"} {
		var names []string
		for i := range count {
			names = append(names, fmt.Sprintf("t%d.notes.example.com", i))
		}
		s, in := &survey{}, input(names...)
		s.addWeekly(in, queue(in))
		if got := strings.Join(s.status.Warnings, "\n"); !strings.Contains(got, text) || (text == "") != (got == "") || (count == 60) != (len(s.problems) > 0) {
			t.Errorf("%d hosts: got %q, %v", count, got, s.problems)
		}
	}
}
