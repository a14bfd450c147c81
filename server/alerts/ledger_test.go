package alerts

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// postbox runs a ledger in false time, and collects its messages.
type postbox struct {
	ledger
	r       receiver
	now     time.Time
	calm    time.Duration
	endedAt time.Time
	got     []message
}

func newPostbox(form api.ReceiverType) *postbox {
	p := &postbox{now: epoch, r: receiver{Receiver: api.Receiver{Type: form}}}
	p.r.SetDefaults()
	return p
}

func (p *postbox) pass(d time.Duration, holding ...api.Alert) {
	for end := p.now.Add(d); p.now.Before(end); p.now = p.now.Add(5 * time.Second) {
		p.observe(p.r, holding, func(api.Alert) ending { return ending{p.endedAt, p.calm} }, p.now)
		if m, due := p.next(p.r, p.now); due {
			p.got = append(p.got, m)
			p.delivered(p.r, p.now)
		}
	}
}

func (p *postbox) failed(id any) api.Alert {
	return api.Alert{Kind: api.AlertInstanceFailed, Service: "app", ID: fmt.Sprint(id), Since: p.now, Summary: "it has failed"}
}

func (p *postbox) want(t *testing.T, subjects ...string) {
	t.Helper()
	var got []string
	for _, m := range p.got {
		got = append(got, strings.TrimPrefix(m.subject(), "[] "))
	}
	if p.got = nil; !slices.Equal(got, subjects) {
		t.Fatalf("got %q, want %q", got, subjects)
	}
}

// newLeader keeps only what the state keeps.
func (p *postbox) newLeader(t *testing.T) {
	text, err := json.Marshal(p.ledger)
	if p.ledger = (ledger{}); err != nil || json.Unmarshal(text, &p.ledger) != nil {
		t.Fatal(err, string(text))
	}
}

func TestOnceAtTheStartAndOnceAtTheEnd(t *testing.T) {
	p := newPostbox(api.ReceiverMail)
	p.pass(50*time.Second, p.failed("brief"))
	p.pass(time.Hour)
	p.want(t)
	a, b := p.failed("a"), p.failed("b")
	b.Since = b.Since.Add(5 * time.Second)
	p.pass(time.Hour, a, b)
	p.want(t, "ALERT: instance_failed app:a and 1 more")
	p.newLeader(t)
	p.pass(3*time.Hour, a, b)
	p.want(t)
	p.pass(time.Hour, a, b)
	p.want(t, "REMINDER: instance_failed app:a and 1 more")
	p.newLeader(t)
	p.pass(9 * time.Hour)
	p.want(t, "RESOLVED: instance_failed app:a and 1 more")
}

func TestASlowCrashLoopIsOneMessage(t *testing.T) {
	p := newPostbox(api.ReceiverMail)
	p.calm = 5 * time.Minute
	for range 40 {
		p.pass(30*time.Second, p.failed("a"))
		p.pass(4 * time.Minute)
	}
	p.want(t, "ALERT: instance_failed app:a")
}

func TestTheCapHoldsAndLosesNothing(t *testing.T) {
	p := newPostbox(api.ReceiverSlack)
	p.r.After = new(api.Duration(0))
	const flaps = 500
	for i := range flaps {
		p.pass(20*time.Second, p.failed(i))
	}
	p.pass(time.Hour)
	over, texts := 0, ""
	for i, m := range p.got {
		if i >= maxPerHour && m.At.Sub(p.got[i-maxPerHour].At) < time.Hour {
			t.Fatalf("more than %d messages in the hour before %s", maxPerHour, m.At)
		}
		over, texts = over+len(m.Ended)+len(m.Missed), texts+m.text()
	}
	if over != flaps {
		t.Errorf("the ends of %d alerts are told, want %d", over, flaps)
	}
	for _, want := range []string{"at most 20 messages an hour", "while no message could be sent", " more: 4 instance_failed"} {
		if !strings.Contains(texts, want) {
			t.Errorf("no message says %q", want)
		}
	}
}

func TestAFloodHidesNoOtherKind(t *testing.T) {
	p := newPostbox(api.ReceiverWebhook)
	var all []api.Alert
	for i := range 1000 {
		all = append(all, p.failed(i))
	}
	p.pass(2*time.Minute, all...)
	p.pass(2*time.Minute, append(all, api.Alert{Kind: api.AlertBackupOld, Since: p.now})...)
	if body, _ := p.got[0].webhook("r").(map[string]any); body["truncatedAlerts"] != 1000-maxInWebhook || !strings.Contains(p.got[0].text(), "900 further") {
		t.Errorf("%v are truncated:\n%s", body["truncatedAlerts"], p.got[0].text())
	}
	p.want(t, "ALERT: instance_failed app:0 and 99 more", "ALERT: backup_old")
}

func TestFilters(t *testing.T) {
	p := newPostbox(api.ReceiverMail)
	p.r.Services = []string{"app"}
	all := []api.Alert{p.failed("a"), {Kind: api.AlertServerDown, Node: "n1"}, {Kind: api.AlertErrorRate, Service: "other"}}
	p.pass(time.Hour, all...)
	p.want(t, "ALERT: instance_failed app:a")
	p.r.Services, p.r.Kinds = nil, []api.AlertKind{api.AlertServerDown}
	p.pass(time.Hour, all...)
	p.want(t, "ALERT: server_down n1") // app:a is not said to be resolved
}

func TestAlertmanagerIsRefreshedWithoutAWrite(t *testing.T) {
	p := newPostbox(api.ReceiverAlertmanager)
	p.pass(time.Hour, p.failed("a"))
	if len(p.got) != 59 || len(p.Sent) != 1 {
		t.Errorf("%d posts, of which %d were stored", len(p.got), len(p.Sent))
	}
}
