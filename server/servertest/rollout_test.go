package servertest_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/driver"
	"github.com/tenement-fleet/tenement/runtime/fake"
	"github.com/tenement-fleet/tenement/server/servertest"
)

// trials notes which instances were started with a broken program.
type trials struct {
	mu  sync.Mutex
	all []api.Ref
}

func (b *trials) behave(s driver.Spec) fake.Behaviour {
	if !slices.Contains(s.Env, "VERSION=broken") {
		return fake.Behaviour{Listen: "tcp"}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if !slices.Contains(b.all, s.Ref) {
		b.all = append(b.all, s.Ref)
	}
	return fake.Behaviour{ExitAfter: time.Millisecond, ExitCode: 3}
}

func versioned(v string) *api.Service {
	return &api.Service{
		Name: "app", Command: "true", Isolation: api.IsolationProcess, Env: map[string]string{"VERSION": v},
		RolloutRules: &api.RolloutRules{Trial: new(api.Duration(0))},
	}
}

// outcome returns the error of the rollout that s has.
func outcome(t *testing.T, n *servertest.Node, s *api.Service) error {
	t.Helper()
	o, err := n.Client.FollowRollout(t.Context(), s, nil)
	noError(t, err)
	return o.Err()
}

func serves(t *testing.T, n *servertest.Node, version string, ids ...string) {
	t.Helper()
	for _, id := range ids {
		n.Want(id+".app.localhost", "/env", "VERSION="+version)
	}
}

// TestBrokenServiceReachesOne: of the instances on three servers one tries a changed service.
// It fails, and gets the old one back; all others never meet it, sleepers and new ones
// included. The corrected service reaches everybody.
func TestBrokenServiceReachesOne(t *testing.T) {
	b := &trials{}
	nodes := servertest.Cluster(t, 3, servertest.Config{Machine: machine(t, b.behave), Logger: testLogger(t)})
	c := nodes[0].Client
	put := func(version string) *api.Service {
		t.Helper()
		s, err := c.PutService(t.Context(), versioned(version), nil)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	put("1")
	all := []string{"a", "b", "c", "sleeper"}
	for _, id := range all {
		if _, err := c.PutInstance(t.Context(), &api.Instance{Service: "app", ID: id}, nil); err != nil {
			t.Fatal(err)
		}
		nodes[0].Wait(ref(id), api.StateRunning)
	}
	if _, err := c.Stop(t.Context(), ref("sleeper"), false); err != nil {
		t.Fatal(err)
	}
	broken := put("broken")
	err := outcome(t, nodes[0], broken)
	want := fmt.Sprintf("revision %d of service app went back: app:a failed: ended with exit code 3", broken.Revision)
	if !errors.Is(err, &api.Error{Code: api.CodeFailed}) || !strings.HasPrefix(err.Error(), want) {
		t.Fatalf("got %v, want %s", err, want)
	}
	nodes[0].Wait(ref("a"), api.StateRunning)
	serves(t, nodes[1], "1", all...)
	if _, err := c.PutInstance(t.Context(), &api.Instance{Service: "app", ID: "new"}, nil); err != nil {
		t.Fatal(err)
	}
	nodes[0].Wait(ref("new"), api.StateRunning)
	all = append(all, "new")
	serves(t, nodes[2], "1", all...)
	if len(b.all) != 1 {
		t.Errorf("the broken program was started for %v", b.all)
	}
	if err := outcome(t, nodes[0], put("2")); err != nil {
		t.Fatal(err)
	}
	serves(t, nodes[1], "2", all...)
}

// TestRolloutOutlivesTheServer: a server that is started again in the middle of a rollout, or
// after one that went back, has everybody run what they ran.
func TestRolloutOutlivesTheServer(t *testing.T) {
	b := &trials{}
	cfg := servertest.Config{Machine: machine(t, b.behave), Logger: testLogger(t), DataDir: servertest.TempDir(t)}
	n := servertest.Start(t, cfg)
	again := func() {
		n.Stop()
		n = servertest.Start(t, cfg)
	}
	put := func(version string, trial time.Duration) *api.Service {
		t.Helper()
		s := versioned(version)
		s.RolloutRules.Trial = new(api.Duration(trial))
		s, err := n.Client.PutService(t.Context(), s, nil)
		noError(t, err)
		return s
	}
	put("1", 0)
	for _, id := range []string{"a", "b", "c"} {
		if _, err := n.Client.PutInstance(t.Context(), &api.Instance{Service: "app", ID: id}, nil); err != nil {
			t.Fatal(err)
		}
		n.Wait(ref(id), api.StateRunning)
	}
	if err := outcome(t, n, put("broken", 0)); err == nil {
		t.Fatal("a broken service is promoted")
	}
	n.Wait(ref("a"), api.StateRunning)
	again()
	serves(t, n, "1", "a", "b", "c")

	put("2", time.Hour)
	if _, err := n.Client.WaitInstance(t.Context(), ref("a"), func(i *api.Instance) (bool, error) {
		return i.ServiceRevision != 0 && i.Observed.ServiceRevision == i.ServiceRevision && i.State().Serving(), nil
	}); err != nil {
		t.Fatal(err)
	}
	again()
	serves(t, n, "2", "a")
	serves(t, n, "1", "b", "c")
	if err := outcome(t, n, put("2", 0)); err != nil {
		t.Fatal(err)
	}
	serves(t, n, "2", "a", "b", "c")
	if starts := len(b.all); starts != 1 {
		t.Errorf("the broken program was started for %v", b.all)
	}
}

// TestProgramOnOneServer: what a server can't execute runs where it can be executed.
func TestProgramOnOneServer(t *testing.T) {
	nodes := servertest.Cluster(t, 3, servertest.Config{Logger: testLogger(t), Machine: machine(t, func(s driver.Spec) fake.Behaviour {
		_, err := os.Stat(s.Path)
		return fake.Behaviour{Listen: "tcp", StartError: err}
	})})
	bring := func(n *servertest.Node) {
		if err := os.Symlink("/bin/true", filepath.Join(n.DataDir, "program")); err != nil {
			t.Fatal(err)
		}
	}
	bring(nodes[0])
	svc := &api.Service{Name: "app", Command: "{data_dir}/../../program", Isolation: api.IsolationProcess}
	if _, err := nodes[0].Client.PutService(t.Context(), svc, nil); err != nil {
		t.Fatal(err)
	}
	if _, err := nodes[0].Client.PutFleet(t.Context(), &api.Fleet{Service: "app", Name: "f", Replicas: 3}, nil); err != nil {
		t.Fatal(err)
	}
	for n := range 3 {
		if i := nodes[0].Wait(ref(fmt.Sprint("f-", n)), api.StateRunning); i.Node != nodes[0].ID {
			t.Errorf("%s runs on a server without the program", i.Ref())
		}
	}
}
