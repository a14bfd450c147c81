package servertest_test

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/driver"
	"github.com/tenement-fleet/tenement/runtime/fake"
	"github.com/tenement-fleet/tenement/server/servertest"
)

// exporting is a machine whose programs have metrics. That of bob listens on a unix socket, and that
// of "hangs" answers no scrape.
func exporting(t *testing.T, scrapes *atomic.Int32) *fake.Machine {
	return machine(t, func(s driver.Spec) fake.Behaviour {
		b := fake.Behaviour{Listen: "tcp", Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/metrics" {
				fmt.Fprint(w, "<html>hello")
				return
			}
			if scrapes.Add(1); s.Ref.ID == "hangs" {
				<-r.Context().Done()
			}
			fmt.Fprint(w, "# HELP notes_total Notes.\n# TYPE notes_total counter\nnotes_total 3\n# TYPE go_goroutines gauge\ngo_goroutines 7\n")
		})}
		if s.Ref.ID == "bob" {
			b.Listen = "unix"
		}
		return b
	})
}

func tokenOf(t *testing.T, n *servertest.Node, r api.TokenRequest) string {
	t.Helper()
	token, err := n.Client.CreateToken(t.Context(), r)
	noError(t, err)
	return token.Secret
}

func metricsPage(t *testing.T, n *servertest.Node, token string) string {
	t.Helper()
	return metricsWithin(t, n, token, "10")
}

// metricsWithin asks as a Prometheus with that scrape_timeout does.
func metricsWithin(t *testing.T, n *servertest.Node, token, seconds string) string {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://localhost/metrics", nil)
	noError(t, err)
	req.Header.Set("X-Prometheus-Scrape-Timeout-Seconds", seconds)
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	resp, err := n.HTTP.Do(req)
	noError(t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	noError(t, err)
	parser := expfmt.NewTextParser(model.LegacyValidation)
	if _, err := parser.TextToMetricFamilies(strings.NewReader(string(body))); err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("GET /metrics: %s, %v\n%s", resp.Status, err, body)
	}
	return string(body)
}

func wantSeries(t *testing.T, page string, starts ...string) {
	t.Helper()
	for _, start := range starts {
		if !strings.Contains(page, "\n"+start) {
			t.Errorf("want %s in\n%s", start, page)
		}
	}
}

func putExporting(t *testing.T, n *servertest.Node, path string, idle api.Duration, ids ...string) *api.Service {
	t.Helper()
	svc, err := n.Client.PutService(t.Context(), &api.Service{
		Name: "app", Command: "true", Isolation: api.IsolationProcess, Metrics: path, IdleTimeout: idle,
	}, nil)
	noError(t, err)
	for _, id := range ids {
		_, err := n.Client.Spawn(t.Context(), ref(id))
		noError(t, err)
	}
	return svc
}

func TestProgramsMetrics(t *testing.T) {
	t.Parallel()
	var scrapes atomic.Int32
	n := servertest.Start(t, servertest.Config{TOML: "[settings]\nmetrics_public = true\n", Machine: exporting(t, &scrapes)})
	admin := tokenOf(t, n, api.TokenRequest{})
	putExporting(t, n, "", 0, "alice", "bob", "hangs")
	if page := metricsPage(t, n, admin); strings.Contains(page, "tenement_scrape") {
		t.Errorf("a service without metrics is scraped:\n%s", page)
	}
	if svc := putExporting(t, n, "/metrics", 0); svc.Rollout != nil {
		t.Errorf("a change of metrics starts a rollout: %v", svc.Rollout)
	}
	for _, token := range []string{"", "wrong", tokenOf(t, n, api.TokenRequest{Tenant: "alice"})} {
		page := metricsPage(t, n, token)
		if wantSeries(t, page, "tenement_raft_leader 1"); strings.Contains(page, "notes_total") {
			t.Errorf("the programs' series are public:\n%s", page)
		}
	}
	if _, err := n.Client.Telemetry(t.Context()); err != nil || scrapes.Load() != 0 {
		t.Errorf("telemetry and strangers have caused %d scrapes: %v", scrapes.Load(), err)
	}
	wantSeries(t, metricsPage(t, n, admin), "tenement_raft_leader 1", "go_goroutines ", `go_goroutines{instance="bob",service="app"} 7`,
		`notes_total{instance="alice",service="app"} 3`, `notes_total{instance="bob",service="app"} 3`,
		`tenement_scrape_failed{instance="hangs",reason="timeout",service="app"} 1`)
	if page := metricsWithin(t, n, admin, "0.1"); strings.Contains(page, `duration_seconds{instance="hangs",service="app"} 2.`) {
		t.Error("the page waits for a program longer than Prometheus waits for the page")
	}
	if starts := n.Machine.Count(fake.OpStart, api.Ref{}); starts != 3 {
		t.Errorf("%d starts of 3 instances", starts)
	}

	// As docs/monitoring.md closes the path.
	n.Want("alice.app.localhost", "/metrics", "notes_total")
	_, err := n.Client.PutRoute(t.Context(), &api.Route{
		Name: "closed", Hosts: []string{"app.localhost"}, Paths: []string{"/metrics"},
		Backends: []api.Backend{{Service: "app"}}, Guard: &api.Guard{Allow: []string{"192.0.2.1"}},
	}, nil)
	noError(t, err)
	for _, host := range []string{"alice.app.localhost", "app.localhost"} {
		if status, _, err := n.Get(host, "/metrics"); status != http.StatusForbidden {
			t.Errorf("%s/metrics behind a guard: %d %v", host, status, err)
		}
		n.Want(host, "/", "hello")
	}
	if got, err := n.Client.Metrics(t.Context(), "app", "alice"); err != nil || len(got) != 1 || got[0].Series != 2 {
		t.Errorf("a scrape behind a guard: %v %v", got, err)
	}
}

func TestScrapesKeepNobodyAwake(t *testing.T) {
	t.Parallel()
	var scrapes atomic.Int32
	n := servertest.Start(t, servertest.Config{Machine: exporting(t, &scrapes)})
	admin := tokenOf(t, n, api.TokenRequest{})
	putExporting(t, n, "/metrics", api.Seconds(1), "alice")
	pollStore(t, "alice to sleep under scrapes", func() bool { return !strings.Contains(metricsPage(t, n, admin), "notes_total") })
	n.Wait(ref("alice"), api.StateAsleep)
	if page := metricsPage(t, n, admin); strings.Contains(page, "tenement_scrape") || n.Machine.Count(fake.OpStart, ref("alice")) != 1 {
		t.Errorf("a sleeper is scraped:\n%s", page)
	}
}

func TestMetricsOfACluster(t *testing.T) {
	t.Parallel()
	var scrapes atomic.Int32
	nodes := servertest.Cluster(t, 2, servertest.Config{Machine: exporting(t, &scrapes)})
	putExporting(t, nodes[0], "/", 0, "alice", "bob")
	alice := remoteClient(t, api.TokenRequest{Tenant: "alice"}, nodes[1], nodes[0])
	admin := tokenOf(t, nodes[0], api.TokenRequest{})
	catchUp(t, nodes...)
	for _, tc := range []struct {
		service, id string
		want        api.Code
	}{{"app", "", ""}, {"app", "alice", ""}, {"app", "bob", api.CodeNotFound}, {"other", "", api.CodeNotFound}, {"", "", api.CodeInvalid}} {
		_, err := alice.PushMetric(t.Context(), api.MetricPush{Name: "mails_total", Value: new(2.0), Type: api.MetricCounter, Service: tc.service, ID: tc.id})
		if (err == nil) != (tc.want == "") || err != nil && api.CodeOf(err) != tc.want {
			t.Errorf("alice pushes for %s:%s: %v, want %q", tc.service, tc.id, err, tc.want)
		}
	}
	wantSeries(t, metricsPage(t, nodes[1], admin), `mails_total{instance="alice",service="app"} 4`)
	if strings.Contains(metricsPage(t, nodes[0], admin), "mails_total") {
		t.Error("both servers export a push")
	}
	got, err := nodes[0].Client.Metrics(t.Context(), "", "")
	noError(t, err)
	got = slices.DeleteFunc(got, func(s api.MetricSource) bool { return strings.Contains(s.Error, "get /: got HTML") })
	if len(got) != 1 || !got[0].Pushed || got[0].Node != "n2" {
		t.Errorf("beside the scrapes of a wrong path: %+v", got)
	}
	nodes[1].Stop()
	got, err = nodes[0].Client.Metrics(t.Context(), "app", "nobody")
	if err != nil || len(got) != 1 || got[0].Node != "n2" || got[0].Error == "" {
		t.Errorf("without n2: %+v %v", got, err)
	}
}
