package alerts

import (
	"context"
	"fmt"
	"io"
	"iter"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

func (w *world) Service(string) (*api.Service, bool) { return w.service, true }

func (w *world) Nodes() iter.Seq[*api.Node] {
	return func(yield func(*api.Node) bool) {
		for i := 0; i < len(w.Cluster.Members) && yield(&w.Cluster.Members[i].Node); i++ {
		}
	}
}

// failover has an instance go on from a replica of that age, or empty with 0.
func (w *world) failover(id string, ago, age time.Duration) {
	f := &api.Failover{At: w.Now.Add(-ago), From: "n3", Node: "3"}
	if age > 0 {
		f.TakenAt = f.At.Add(-age)
	}
	w.replicas = append(w.replicas, &api.Replica{Service: "app", ID: id, Failover: f})
}

func (w *world) status(i int, s api.NodeStatus, ago time.Duration) {
	w.Cluster.Members[i].Status, w.Cluster.Members[i].StatusSince = s, w.Now.Add(-ago)
}

func contains(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q lacks %q", text, part)
		}
	}
}

func TestEachProblemOfHealthIsToldOnce(t *testing.T) {
	for p, want := range map[api.Health]string{
		{About: "node n2", State: "behind", Reason: "it lags"}:                      "unwell n2 behind",
		{About: "node n2", State: "behind", Reason: "its disk is full"}:             "disk_full n2",
		{About: "node n2", State: "takes no push", Reason: "512MiB must stay free"}: "disk_full n2",
		{About: "node n2", State: "takes no push", Reason: "its quota is 1GiB"}:     "unwell n2 takes no push",
		{About: "service app", State: "stray writes"}:                               "data_lost app stray writes",
		{About: "service app", State: "no copy"}:                                    "unwell app no copy",
		{About: "backup", State: "not set"}:                                         "unwell backup not set",
		{About: "certificate a.test", State: "missing"}:                             "unwell certificate a.test missing",
		{Service: "app", ID: "a", Trouble: "haunted"}:                               "unwell app haunted",
		// The state, which is newer, decides on these.
		{About: "node n2", State: "down"}:                      "",
		{About: "cluster", State: "at risk"}:                   "",
		{About: "service app", State: "halted"}:                "",
		{About: "service app", State: "lost data"}:             "",
		{Service: "app", ID: "a", State: api.StateFailed}:      "",
		{Service: "app", ID: "a", Trouble: api.TroubleLost}:    "",
		{Service: "app", ID: "a", Trouble: api.TroubleWaiting}: "",
		{Service: "app", ID: "a", Trouble: api.TroubleUnknown}: "",
	} {
		w := newWorld()
		if w.Health = []api.Health{p}; w.look() != want {
			t.Errorf("%+v: got %q, want %q", p, w.look(), want)
		}
	}
	w := newWorld()
	w.certificate(api.CertificateACME, time.Hour, -48*time.Hour)
	if w.Health = []api.Health{{About: "certificate a.test", State: "failed"}}; w.look() != "certificate_ending a.test" {
		t.Error(w.look())
	}
}

func TestAFailoverNamesTheWorstLoss(t *testing.T) {
	w := newWorld()
	w.failover("a", time.Minute, time.Second)
	w.failover("b", time.Second, 0)
	if w.look(); len(w.Before) != 1 || w.Before[0].Summary != "app:b (and 1 more) lost its data on n3, and started empty; restore it" {
		t.Errorf("%+v", w.Before)
	}
}

func TestBeginningsComeFromTheState(t *testing.T) {
	w := newWorld()
	want := func(ago time.Duration, kinds ...api.AlertKind) {
		t.Helper()
		w.look()
		for _, kind := range kinds {
			for _, a := range w.Before {
				if a.Kind == kind && w.Now.Sub(a.Since) != ago {
					t.Errorf("%s holds for %s, want %s", kind, w.Now.Sub(a.Since), ago)
				}
			}
			contains(t, w.look(), string(kind))
		}
	}
	w.status(1, api.NodeDown, 12*time.Minute)
	want(12*time.Minute, api.AlertServerDown, api.AlertQuorumAtRisk)
	w.status(1, api.NodeDown, 22*time.Second) // another outage, and no look in between
	want(22*time.Second, api.AlertServerDown, api.AlertQuorumAtRisk)

	w = newWorld()
	w.Cluster.Members = append(w.Cluster.Members, api.Member{Node: api.Node{ID: "4", Name: "n4"}, Role: api.MemberNonvoter})
	w.status(3, api.NodeDown, 12*time.Minute)
	w.Cluster.Members[1].Behind = "it lags"
	want(0, api.AlertQuorumAtRisk)
	w.Now = w.Now.Add(22 * time.Second)
	want(22*time.Second, api.AlertQuorumAtRisk)
}

func TestALostServerKeepsItsCount(t *testing.T) {
	w := newWorld()
	w.status(2, api.NodeDown, 0)
	if w.look(); w.Before[0].Summary != "server n3 is down" {
		t.Error(w.Before[0].Summary)
	}
	w.Earlier = []api.Member{{Node: api.Node{ID: "3"}, Instances: 72}}
	w.look()
	w.Earlier = nil
	w.look()
	contains(t, w.Before[0].Summary, "72 at first, 0 now")
}

func TestAnInstanceThatRunsHasNotFailed(t *testing.T) {
	w := newWorld()
	w.state(api.StateFailed)
	w.instances[0].Observed.Reason = "exit: 3"
	w.look()
	w.state(api.StateRunning)
	w.look()
	if w.look(); w.Before[0].Summary != "app:a has only just started again after a failure: exit: 3" {
		t.Error(w.Before[0].Summary)
	}
	w.state(api.StateFailed)
	w.instances[0].Node, w.instances[0].Generation = "3", 1
	w.look()
	contains(t, w.Before[0].Summary, "is pending after a failure")
	w.state(api.StateRunning)
	if w.instances[0].Observed.Generation = 1; w.look() != "" {
		t.Errorf("on another server: %+v", w.Before)
	}
}

func TestTheEndIsWhenItEnded(t *testing.T) {
	w, p := newWorld(), newPostbox(api.ReceiverMail)
	down := api.Alert{Kind: api.AlertServerDown, Node: "n2", Since: epoch}
	p.pass(90*time.Second, down)
	p.newLeader(t)
	w.Now, p.now = epoch.Add(2*time.Minute), epoch.Add(9*time.Minute)
	w.status(1, api.NodeUp, 0)
	w.status(2, api.NodeUp, -time.Minute)
	p.endedAt = endOf(w, down).at
	p.pass(time.Minute)
	contains(t, p.got[1].text(), "00:00 UTC to 2030-01-01 00:02 UTC")
	if w.state(api.StateRunning); !endOf(w, p.failed("a")).at.Equal(w.Now) {
		t.Error("the end of a failure is not the start of the program")
	}
}

func TestGraveNewsPassesTheCap(t *testing.T) {
	p := newPostbox(api.ReceiverMail)
	p.r.After = new(api.Duration(0))
	for _, a := range []api.Alert{
		{Kind: api.AlertDiskFull, Node: "n1"}, {Kind: api.AlertDataLost, Service: "app"}, {Kind: api.AlertUnwell, Node: "n1", Problem: "behind"},
	} {
		for i := range 20 {
			p.pass(20*time.Second, p.failed(i))
		}
		p.got, a.Since = nil, p.now
		if p.pass(10*time.Second, a); len(p.got) != 1 || !strings.Contains(p.got[0].subject(), "ALERT: "+string(a.Kind)) {
			t.Errorf("%s is held back", a.Kind)
		}
	}
	p.got = nil
	for i := range 180 {
		p.pass(20*time.Second, api.Alert{Kind: api.AlertServerDown, Node: fmt.Sprint(i), Since: p.now})
	}
	if len(p.got) > 2*maxPerHour {
		t.Errorf("%d messages in an hour", len(p.got))
	}
}

func TestNoMessageClaimsWhatIsOver(t *testing.T) {
	p := newPostbox(api.ReceiverWebhook)
	p.calm = 10 * time.Minute
	told, brief := p.failed("told"), p.failed("brief")
	p.pass(2*time.Minute, told)
	p.pass(5*time.Second, brief)
	p.pass(2*time.Minute, p.failed("new"))
	m := p.got[len(p.got)-1]
	if len(p.got) != 2 || len(m.all()) != 1 || strings.Contains(m.text(), "Not resolved") {
		t.Errorf("%d messages, and the last:\n%s", len(p.got), m.text())
	}
	contains(t, m.text(), "Over, and resolved unless")
	p.pass(time.Minute, told)
	p.pass(time.Hour)
	contains(t, p.got[2].text(), "while no message could be sent")
	contains(t, p.got[len(p.got)-1].text(), "on and off")
}

func TestAReceiverHearsOnlyOfOthersFailures(t *testing.T) {
	w, p := newWorld(), newPostbox(api.ReceiverMail)
	p.r.Name = "own"
	w.Health = []api.Health{{About: "receiver own", State: api.StateFailed}, {About: "receiver other", State: api.StateFailed}}
	w.look()
	p.pass(time.Hour, w.Before...)
	p.want(t, "ALERT: unwell receiver other failed")
}

// relay runs the rounds of one receiver by hand. Each call of lead makes a leader that knows only the state.
type relay struct {
	*rig
	t   *testing.T
	c   *courier
	got chan string
}

func newRelay(t *testing.T, after time.Duration) *relay {
	r := &relay{rig: newRig(t), t: t, got: make(chan string, 100)}
	mock := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, req *http.Request) {
		body, _ := io.ReadAll(req.Body)
		r.got <- string(body)
	}))
	t.Cleanup(mock.Close)
	r.lead()
	one := local(api.ReceiverSlack, mock.URL)
	one.Name, one.After = "r", new(api.Duration(after))
	if _, err := r.c.PutReceiver(t.Context(), *one, nil); err != nil {
		t.Fatal(err)
	}
	return r
}

func (r *relay) lead() {
	k := New(r.cfg)
	r.c = &courier{Keeper: k, duty: leading{k}}
}

// pass lets seconds go by with a disk that is so full, and returns the messages.
func (r *relay) pass(seconds, disk int64) (texts string) {
	r.disk.Store(disk)
	for range seconds {
		v := r.cfg.State.View()
		one, err := r.c.receiverIn(v, "r")
		if err != nil {
			r.t.Fatal(err)
		}
		r.c.round(context.Background(), v, one)
		r.clock.Add(1)
	}
	for len(r.got) > 0 {
		texts += <-r.got
	}
	return texts
}

func TestNewLeadersRestartNoWait(t *testing.T) {
	r := newRelay(t, 5*time.Minute)
	for _, c := range []struct {
		disk int64
		want string
	}{{95, "ALERT: disk_full"}, {10, "to 2030-01-01 00:06 UTC"}} {
		texts := ""
		for range 3 {
			r.lead()
			texts += r.pass(120, c.disk)
		}
		contains(t, texts, c.want)
	}
}

func TestWhatIsHeldBackOutlastsLeaders(t *testing.T) {
	r := newRelay(t, 0)
	r.pass(1, 10)
	for range burst {
		r.c.ledger.Sent, r.c.ledger.SentGrave = append(r.c.ledger.Sent, r.cfg.Now()), append(r.c.ledger.SentGrave, r.cfg.Now())
	}
	if texts := r.pass(45, 95) + r.pass(45, 10); texts != "" {
		t.Fatal(texts)
	}
	r.lead()
	r.pass(10, 10)
	r.lead()
	contains(t, r.pass(300, 10), "while no message could be sent")
}

func TestAMessageHasFreshFigures(t *testing.T) {
	r := newRelay(t, 10*time.Second)
	if texts := r.pass(5, 95) + r.pass(60, 10); strings.Contains(texts, "ALERT") {
		t.Error(texts)
	}
}
