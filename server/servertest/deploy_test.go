package servertest_test

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
	"github.com/tenement-fleet/tenement/runtime/bundle"
	"github.com/tenement-fleet/tenement/runtime/driver"
	"github.com/tenement-fleet/tenement/runtime/fake"
	"github.com/tenement-fleet/tenement/server/servertest"
)

// deploys is a cluster with the service app, whose programs answer with the file "version" of their
// bundle. The version "crashes" ends at once, and "errs" answers with 500.
type deploys struct {
	*testing.T
	nodes []*servertest.Node
	c     *client.Client
}

func fromBundle(s driver.Spec) fake.Behaviour {
	version, err := os.ReadFile(filepath.Join(s.Dir, "version"))
	if string(version) == "crashes" {
		return fake.Behaviour{ExitAfter: time.Millisecond, ExitCode: 3}
	}
	return fake.Behaviour{Listen: "unix", StartError: err, Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if string(version) == "errs" {
			w.WriteHeader(http.StatusInternalServerError)
		}
		_, _ = w.Write(version)
	})}
}

func startDeploys(t *testing.T, servers int, trial time.Duration, ids ...string) *deploys {
	t.Parallel()
	configs := make([]servertest.Config, servers)
	for n := range configs {
		configs[n].Machine = machine(t, fromBundle)
	}
	d := &deploys{T: t, nodes: storeCluster(t, configs...)}
	d.c = d.nodes[servers-1].Client
	s, err := d.c.ChangeService(t.Context(), "app", api.ServiceChange{Bundle: d.push("v1"), Service: &api.Service{
		Command: "true", Isolation: api.IsolationProcess, BackoffBase: api.Duration(time.Millisecond), StartupTimeout: api.Seconds(60),
		RolloutRules: &api.RolloutRules{Trial: new(api.Duration(trial))},
	}})
	noError(t, err)
	d.ends(s, api.HistoryPromoted)
	for _, id := range ids {
		_, err := d.c.Deploy(t.Context(), api.DeployRequest{Process: "app", Version: id, Weight: new(0)})
		noError(t, err)
		d.nodes[0].Wait(ref(id), api.StateRunning)
	}
	return d
}

func (d *deploys) push(version string) string {
	dir := d.TempDir()
	noError(d.T, os.WriteFile(filepath.Join(dir, "version"), []byte(version), 0o600))
	tree, err := bundle.Scan(d.Context(), dir, bundle.Options{})
	noError(d.T, err)
	return pushTree(d.T, d.c, tree).Bundle.Digest
}

func (d *deploys) must(s *api.Service, err error) *api.Service {
	d.Helper()
	noError(d.T, err)
	return s
}

func (d *deploys) deploy(version string) *api.Service {
	d.Helper()
	return d.must(d.c.ChangeService(d.Context(), "app", api.ServiceChange{Bundle: d.push(version)}))
}

func (d *deploys) ends(s *api.Service, want api.HistoryKind) *client.Outcome {
	d.Helper()
	ctx, cancel := context.WithTimeout(d.Context(), 2*time.Minute)
	defer cancel()
	o, err := d.c.FollowRollout(ctx, s, nil)
	if err != nil || o.Kind != want || (o.Err() == nil) != (want == api.HistoryPromoted) {
		d.Fatalf("got %v, %v; want %s", o, err, want)
	}
	return o
}

func (d *deploys) answer(version string, ids ...string) {
	d.Helper()
	for _, id := range ids {
		d.nodes[0].Want(id+".app.localhost", "/", version)
	}
}

// load sends requests to the hosts through every node, until stop returns those that have failed.
func (d *deploys) load(hosts ...string) (stop func() []string) {
	ctx, cancel := context.WithCancel(d.Context())
	var wg sync.WaitGroup
	var mu sync.Mutex
	var failed []string
	for _, n := range d.nodes {
		for _, host := range hosts {
			wg.Go(func() {
				for pace := time.Tick(5 * time.Millisecond); ctx.Err() == nil; <-pace {
					if status, body, err := n.Get(host, "/"); err != nil || status != http.StatusOK {
						mu.Lock()
						failed = append(failed, fmt.Sprintln(host, status, body, err))
						mu.Unlock()
					}
				}
			})
		}
	}
	d.Cleanup(wg.Wait)
	return func() []string { cancel(); wg.Wait(); return failed }
}

func TestDeployBreakAndRollBackUnderLoad(t *testing.T) {
	d := startDeploys(t, 3, 0, "a", "sleeper")
	_, err := d.c.Stop(t.Context(), ref("sleeper"), false)
	noError(t, err)
	_, err = d.c.PutFleet(t.Context(), &api.Fleet{Service: "app", Name: "f", Replicas: 2}, nil)
	noError(t, err)
	for _, n := range d.nodes {
		n.Wait(ref("sleeper"), api.StateAsleep)
		for _, id := range []string{"f-0", "f-1"} {
			pollStore(t, id+" to serve, and to be known as stateless", func() bool {
				status, _, _ := n.Get(id+".app.localhost", "/")
				return status == http.StatusOK && n.Wait(ref(id), api.StateRunning).Observed.NoData
			})
		}
	}
	stop := d.load("app.localhost", "a.app.localhost")
	if o := d.ends(d.deploy("crashes"), api.HistoryWentBack); !strings.Contains(o.Text, "app:f-new0 failed") {
		t.Errorf("got %v, want the failure of a spare", o.Err())
	}
	if o := d.ends(d.deploy("v2"), api.HistoryPromoted); !strings.HasPrefix(o.Text, "4 of 4") {
		t.Errorf("got %v", o)
	}
	d.answer("v2", "a", "f-0", "f-1")
	d.nodes[0].Wait(ref("sleeper"), api.StateAsleep)
	d.ends(d.must(d.c.Rollback(t.Context(), "app", 0)), api.HistoryPromoted)
	d.answer("v1", "a", "f-0", "f-1")
	if failed := stop(); len(failed) > 0 {
		t.Errorf("requests have failed: %v", failed)
	}
}

func TestGuardAndSteering(t *testing.T) {
	d := startDeploys(t, 2, time.Hour, "a", "b")
	steer := func(a api.RolloutAction) *api.Service { return d.must(d.c.SteerRollout(t.Context(), "app", a)) }
	onTrial := func(version string) *api.Service {
		s := d.deploy(version)
		pollStore(t, "the trial", func() bool { return !d.must(d.c.Service(t.Context(), "app")).Rollout.TrialSince.IsZero() })
		return s
	}
	stop := d.load("a.app.localhost", "b.app.localhost")
	if o := d.ends(d.deploy("errs"), api.HistoryWentBack); !strings.Contains(o.Text, "with 5xx") {
		t.Errorf("got %v", o.Err())
	}
	stop()
	d.answer("v1", "a", "b")

	second, third := onTrial("v2"), onTrial("v3")
	d.ends(second, api.HistorySuperseded)
	steer(api.ActionPause)
	steer(api.ActionAbort)
	d.ends(third, api.HistoryWentBack)
	d.answer("v1", "a", "b")

	onTrial("v4")
	d.ends(steer(api.ActionPromote), api.HistoryPromoted)
	d.answer("v4", "a", "b")
}

func TestDeployOutlivesTheServerThatTookIt(t *testing.T) {
	d := startDeploys(t, 2, 200*time.Millisecond)
	_, err := d.c.PutInstance(t.Context(), &api.Instance{Service: "app", ID: "a", Pin: d.nodes[0].ID}, nil)
	noError(t, err)
	d.nodes[0].Wait(ref("a"), api.StateRunning)
	d.c = remoteClient(t, api.TokenRequest{Role: api.RoleAdmin}, d.nodes[1], d.nodes[0])
	s := d.deploy("v2")
	d.nodes[1].Stop() // of two servers only the first one votes
	d.ends(s, api.HistoryPromoted)
	d.answer("v2", "a")
}

func TestDeployOneInstance(t *testing.T) {
	d := startDeploys(t, 1, 0, "a")
	alone := func(version string) error {
		_, err := d.c.DeployInstance(t.Context(), ref("next"), api.InstanceDeploy{Bundle: d.push(version)})
		return err
	}
	if err := alone("crashes"); api.CodeOf(err) != api.CodeFailed {
		t.Fatalf("got %v", err)
	}
	noError(t, alone("v2"))
	d.answer("v2", "next")
	d.answer("v1", "a")
	if err := alone("crashes"); api.CodeOf(err) != api.CodeFailed {
		t.Fatalf("got %v", err)
	}
	d.nodes[0].Wait(ref("next"), api.StateRunning)
	d.answer("v2", "next")
	_, err := d.c.Deploy(t.Context(), api.DeployRequest{Process: "app", Version: "next"})
	noError(t, err)
	d.answer("v1", "next")
}
