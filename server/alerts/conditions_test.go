package alerts

import (
	"fmt"
	"iter"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode"

	"github.com/tenement-fleet/tenement/api"
)

var epoch = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

// world is three servers with one service, and the facts about them.
type world struct {
	Facts
	service   *api.Service
	instances []*api.Instance
	replicas  []*api.Replica
	history   api.History
}

func (w *world) Services() iter.Seq[*api.Service]         { return slices.Values([]*api.Service{w.service}) }
func (w *world) Instances(string) iter.Seq[*api.Instance] { return slices.Values(w.instances) }
func (w *world) History(string) (*api.History, bool)      { return &w.history, true }
func (w *world) Replicas() iter.Seq[*api.Replica]         { return slices.Values(w.replicas) }

func (w *world) OrRestore(api.Ref, time.Time) string { return "; restore it" }

func (w *world) Instance(ref api.Ref) (*api.Instance, bool) {
	if i := slices.IndexFunc(w.instances, func(in *api.Instance) bool { return in.Ref() == ref }); i >= 0 {
		return w.instances[i], true
	}
	return nil, false
}

// newWorld has the instance app:a on n2.
func newWorld() *world {
	w := &world{service: &api.Service{Name: "app"}}
	w.service.SetDefaults()
	w.View, w.Now, w.Started = w, epoch, epoch.Add(-time.Hour)
	w.Cluster = api.ClusterStatus{Node: "1", Leader: "1"}
	for _, id := range []string{"1", "2", "3"} {
		w.Cluster.Members = append(w.Cluster.Members, api.Member{Node: api.Node{ID: id, Name: "n" + id}, Role: api.MemberVoter, Gossip: "alive"})
	}
	w.instances = []*api.Instance{{Service: "app", ID: "a", Node: "2"}}
	w.state(api.StateRunning)
	return w
}

func (w *world) state(s api.State) {
	w.instances[0].Observed = &api.Observed{State: s, Since: w.Now, Healthy: s == api.StateRunning}
}

// look evaluates, and returns the alerts in short.
func (w *world) look() string {
	w.Before = Conditions(w.Facts)
	var out []string
	for _, a := range w.Before {
		out = append(out, strings.Join(strings.Fields(fmt.Sprint(string(a.Kind), " ", a.Service, " ", a.ID, " ", a.Node, " ", a.Host, " ", a.Problem)), " "))
	}
	return strings.Join(out, ", ")
}

func (w *world) use(disk, quota api.Size, requests, errors uint64) {
	w.Usage = api.Usage{
		Nodes:     []api.NodeUsage{{ID: "2", Name: "n2", Disk: disk, DiskTotal: 100}},
		Instances: []api.InstanceUsage{{Service: "app", ID: "a", Node: "2", Disk: quota, Quota: 100, Traffic: api.Traffic{Requests: requests, Errors: errors}}},
	}
}

func (w *world) wentBack(status api.RevisionStatus, ago time.Duration) {
	w.service.UpdatedAt = w.Now
	w.history = api.History{
		Revisions: []api.Revision{{Revision: 7, Status: status}},
		Entries:   []api.HistoryEntry{{Kind: api.HistoryRevision}, {Kind: api.HistoryWentBack, Revision: 7, At: w.Now.Add(-ago)}, {Kind: api.HistoryPromoted}},
	}
}

func (w *world) certificate(source api.CertificateSource, left, renewIn time.Duration) {
	w.Certificates.Certificates = []api.TLSCertificate{{Names: []string{"a.test"}, Source: source, NotAfter: w.Now.Add(left), RenewAt: w.Now.Add(renewIn)}}
	w.Usage.Nodes = []api.NodeUsage{{Name: "n1", CertificateEnds: w.Now.Add(left)}}
}

func TestConditions(t *testing.T) {
	const day = 24 * time.Hour
	seen := ""
	for _, c := range []struct {
		name   string
		change func(*world)
		want   string
	}{
		{"all is well", func(w *world) { w.use(89, 89, 1000, 49) }, ""},
		{"failed", func(w *world) { w.state(api.StateFailed) }, "instance_failed app a n2"},
		{"failed and held down", func(w *world) { w.state(api.StateFailed); w.instances[0].Desired = api.DesiredStopped }, ""},
		{"a lost server with 100 instances", func(w *world) {
			w.Cluster.Members[1].Status = api.NodeDown
			for i := range 100 {
				w.instances = append(w.instances, &api.Instance{Service: "app", ID: fmt.Sprint(i), Node: "2", Observed: &api.Observed{State: api.StateBackoff}})
				w.replicas = append(w.replicas, &api.Replica{Service: "app", ID: fmt.Sprint(i), Overdue: true})
			}
		}, "server_down n2, quorum_at_risk"},
		{"an election", func(w *world) { w.Cluster.Leader, w.Cluster.AsOf = "", w.Now.Add(-time.Second) }, ""},
		{"a start", func(w *world) { w.Cluster.Leader, w.Started = "", w.Now }, ""},
		{"no leader", func(w *world) { w.Cluster.Leader, w.Cluster.Members[2].Gossip = "", "dead" }, "quorum_lost, server_down n3"},
		{"full", func(w *world) { w.use(90, 90, 0, 0) }, "disk_full n2, quota_full app a n2"},
		{"errors", func(w *world) { w.use(0, 0, 100, 5) }, "error_rate app"},
		{"errors of a revision that is gone", func(w *world) {
			w.use(0, 0, 100, 50)
			w.Usage.Revisions = []api.RevisionUsage{{Service: "app", Revision: 7, Traffic: api.Traffic{Requests: 60, Errors: 50}}}
			w.history.Revisions = []api.Revision{{Revision: 7, Status: api.RevisionRolledBack}}
		}, ""},
		{"few requests", func(w *world) { w.use(0, 0, 19, 19) }, ""},
		{"halted", func(w *world) { w.service.Rollout = &api.Rollout{State: api.RolloutHalted} }, "rollout_failed app"},
		{"went back", func(w *world) { w.wentBack(api.RevisionFailed, time.Minute) }, "rollout_failed app"},
		{"went back long ago", func(w *world) { w.wentBack(api.RevisionFailed, time.Hour) }, ""},
		{"aborted", func(w *world) { w.wentBack(api.RevisionRolledBack, time.Minute) }, ""},
		{"a file ends", func(w *world) { w.certificate(api.CertificateFile, 13*day, 0) }, "certificate_ending n1"},
		{"another server's file ends", func(w *world) { w.Usage.Nodes = []api.NodeUsage{{Name: "n3", CertificateEnds: w.Now}} }, "certificate_ending n3"},
		{"short-lived", func(w *world) { w.certificate(api.CertificateACME, 5*day, 2*day) }, ""},
		{"not renewed", func(w *world) { w.certificate(api.CertificateACME, 5*day, -25*day) }, "certificate_ending a.test"},
		{"ended", func(w *world) { w.Certificates.Queue = []api.TLSOrder{{Names: []string{"a.test"}, EndedAt: w.Now}} }, "certificate_ending a.test"},
		{"overdue", func(w *world) { w.replicas = []*api.Replica{{Service: "app", ID: "a", Overdue: true}} }, "replica_old app"},
		{"few replicas", func(w *world) { w.Health = []api.Health{{About: "service app", State: "few replicas"}} }, "replica_old app"},
		{"late backup", func(w *world) { w.Health = []api.Health{{About: "backup", State: "late"}} }, "backup_old"},
		{"a failover", func(w *world) { w.failover("a", time.Minute, time.Second) }, "data_lost app failover from n3"},
		{"a failover long ago", func(w *world) { w.failover("a", time.Hour, time.Second) }, ""},
		{"a job", func(w *world) { w.Health = []api.Health{{About: "job app/mail", State: "failed"}} }, "job_failed app job mail"},
		{"failed and unplaced", func(w *world) {
			w.state(api.StateFailed)
			w.instances[0].Node, w.Health = "", []api.Health{{Service: "app", ID: "a", Trouble: api.TroubleWaiting}}
		}, "instance_waiting app"},
		{"a future problem", func(w *world) { w.Health = []api.Health{{About: "moon", State: "dark"}} }, "unwell moon dark"},
	} {
		w := newWorld()
		c.change(w)
		if got := w.look(); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
		for _, a := range w.Before {
			if strings.Contains(a.Summary, "%!") || a.Since.IsZero() {
				t.Errorf("%s: %+v", c.name, a)
			}
		}
		seen += c.want
	}
	for _, kind := range api.AlertKinds() {
		if !strings.Contains(seen, string(kind)) {
			t.Errorf("no case has %s", kind)
		}
	}
}

func TestACrashLoopIsSteady(t *testing.T) {
	w := newWorld()
	for range 20 {
		for _, s := range []api.State{api.StateBackoff, api.StateStarting, api.StateRunning, api.StateUnhealthy, api.StateStopping} {
			w.state(s)
			w.Now = w.Now.Add(10 * time.Second)
			if got := w.look(); got != "instance_failed app a n2" || !w.Before[0].Since.Equal(epoch) {
				t.Fatalf("while %s: %+v", s, w.Before)
			}
		}
	}
	w.state(api.StateRunning)
	if w.Now = w.Now.Add(settleTime); w.look() != "" {
		t.Errorf("after it has settled: %+v", w.Before)
	}
}

func TestSilenceResolvesNothing(t *testing.T) {
	w := newWorld()
	w.state(api.StateFailed)
	w.use(95, 95, 100, 50)
	all := w.look()
	if w.use(86, 86, 100, 3); w.look() != all {
		t.Errorf("a little below the thresholds: %+v", w.Before)
	}
	if w.Usage = (api.Usage{Silent: []string{"n2"}}); w.look() != all {
		t.Errorf("while n2 is silent: %+v", w.Before)
	}
	w.Usage, w.Cluster.Members[1].Status = api.Usage{}, api.NodeDown
	if got := w.look(); got != "server_down n2, quorum_at_risk, "+all {
		t.Errorf("while n2 is down: %s", got)
	}
	w.Cluster.Members[1].Status = api.NodeUp
	w.state(api.StateAsleep)
	if w.use(84, 84, 100, 2); w.look() != "" {
		t.Errorf("once n2 answers: %+v", w.Before)
	}
}

func FuzzOneLine(f *testing.F) {
	f.Add("a\r\nBcc: b\x1b[2J\u202e\u2028\xff" + strings.Repeat("é", 400))
	f.Fuzz(func(t *testing.T, text string) {
		if got := []rune(oneLine(text)); len(got) > maxSummary || slices.ContainsFunc(got, func(r rune) bool { return !unicode.IsPrint(r) }) {
			t.Errorf("%q", string(got))
		}
	})
}
