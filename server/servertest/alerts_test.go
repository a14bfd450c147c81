package servertest_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/nettest"
	"github.com/tenement-fleet/tenement/internal/smtptest"
	"github.com/tenement-fleet/tenement/internal/within"
	"github.com/tenement-fleet/tenement/runtime/driver"
	"github.com/tenement-fleet/tenement/runtime/fake"
	"github.com/tenement-fleet/tenement/server/servertest"
)

func awaitAlerts(t *testing.T, what string, done func() bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := within.Poll(ctx, func() (bool, error) { return done(), nil }); err != nil {
		t.Fatalf("wait until %s: %v", what, err)
	}
}

func TestACrashLoopGivesOneMail(t *testing.T) {
	t.Parallel()
	post := smtptest.Start(t, smtptest.Config{})
	m := machine(t, func(driver.Spec) fake.Behaviour {
		return fake.Behaviour{Listen: "tcp", ExitAfter: 60 * time.Millisecond, ExitCode: 3}
	})
	n := servertest.Start(t, servertest.Config{Machine: m, Logger: testLogger(t), TOML: fmt.Sprintf(`
[service.app]
command = "true"
max_restarts = 1000
backoff_base_ms = 100
backoff_max_ms = 100
[alert.ops]
type = "mail"
url = "smtp+insecure://%s"
from = "ten@a.test"
to = ["ops@a.test"]
after = 0
allow_private = true
`, post.Addr)})
	ref := api.Ref{Service: "app", ID: "a"}
	_, err := n.Client.PutInstance(t.Context(), &api.Instance{Service: "app", ID: "a"}, nil)
	noError(t, err)
	awaitAlerts(t, "a mail arrives", func() bool { return len(post.Mails) > 0 })
	starts := m.Count(fake.OpStart, ref)
	awaitAlerts(t, "it has crashed 15 times more", func() bool {
		if all, err := n.Client.Alerts(t.Context()); err != nil || len(all) != 1 {
			t.Fatalf("the alert is not steady: %v, %v", all, err)
		}
		return m.Count(fake.OpStart, ref) >= starts+15
	})
	noError(t, n.Client.DeleteInstance(t.Context(), ref, nil))
	awaitAlerts(t, "a second mail arrives", func() bool { return len(post.Mails) > 1 })
	for _, want := range []string{"ALERT: instance_failed app:a", "RESOLVED: instance_failed app:a"} {
		got := <-post.Mails
		if t.Log(got.Body); !strings.HasSuffix(got.Subject, want) {
			t.Errorf("got %q, want %q", got.Subject, want)
		}
	}
}

func TestARolloutThatWentBackIsAnAlert(t *testing.T) {
	t.Parallel()
	n := servertest.Start(t, servertest.Config{Machine: machine(t, (&trials{}).behave)})
	alerted := func(version string) bool {
		s, err := n.Client.PutService(t.Context(), versioned(version), nil)
		noError(t, err)
		if s.Rollout != nil {
			_ = outcome(t, n, s) // the alert tells
		}
		all, err := n.Client.Alerts(t.Context())
		noError(t, err)
		return slices.ContainsFunc(all, func(a *api.Alert) bool { t.Log(a.Summary); return a.Kind == api.AlertRolloutFailed })
	}
	alerted("1")
	_, err := n.Client.PutInstance(t.Context(), &api.Instance{Service: "app", ID: "a"}, nil)
	noError(t, err)
	n.Wait(api.Ref{Service: "app", ID: "a"}, api.StateRunning)
	if !alerted("broken") {
		t.Error("no alert after a broken version")
	}
	if alerted("2") {
		t.Error("an alert after a good version")
	}
}

func TestProblemsOfHealthAreAlerts(t *testing.T) {
	t.Parallel()
	n := servertest.Start(t, servertest.Config{TOML: "[service.app]\ncommand = 'true'\n"})
	_, err := n.Client.SetEligibility(t.Context(), n.ID, api.EligibilityDraining, nil)
	noError(t, err)
	for _, id := range []string{"a", "b"} {
		_, err := n.Client.PutInstance(t.Context(), &api.Instance{Service: "app", ID: id, Desired: api.DesiredRunning}, nil)
		noError(t, err)
	}
	awaitAlerts(t, "one alert has both instances", func() bool {
		all, err := n.Client.Alerts(t.Context())
		noError(t, err)
		return len(all) == 1 && all[0].Kind == api.AlertInstanceWaiting && strings.Contains(all[0].Summary, "app:a (and 1 more) waits for a server: ")
	})
}

// A receiver stays until no server's file declares it, and is as one of those files says.
func TestReceiversOfTwoFiles(t *testing.T) {
	t.Parallel()
	file := fmt.Sprintf("[alert.chat]\ntype = 'slack'\nurl = 'http://%s'\n", nettest.Refusing(t))
	first := servertest.Start(t, servertest.Config{Name: "n1"})
	start := func(name, dir, toml string) *servertest.Node {
		return servertest.Start(t, servertest.Config{Name: name, DataDir: dir, TOML: toml, Join: []*servertest.Node{first}})
	}
	declaredBy := func(name string) {
		awaitAlerts(t, name+" is the first that declares it", func() bool {
			err := first.Client.DeleteReceiver(t.Context(), "chat", new(uint64(1))) // a stale revision removes nothing
			if name == "nobody" {
				return api.CodeOf(err) == api.CodeNotFound
			}
			return api.CodeOf(err) == api.CodeConflict && strings.Contains(err.Error(), "of "+name)
		})
	}
	two := start("n2", "", file)
	declaredBy("n2")
	three := start("n3", "", file+"after = '3m'\n")
	inEffect := func(after, by string, warnings int) {
		awaitAlerts(t, "the file of "+by+" counts", func() bool {
			r := surely(first.Client.Receiver(t.Context(), "chat"))
			return r.After.String() == after && strings.Join(r.DeclaredBy, " ") == by && len(r.Warnings) == warnings
		})
	}
	inEffect("3m", "n3", 1)
	three.Stop()
	three = start("n3", three.DataDir, "")
	inEffect("1m", "n2", 0)
	three.Stop()
	three = start("n3", three.DataDir, file)
	inEffect("1m", "n2 n3", 0)
	two.Stop()
	start("n2", two.DataDir, "")
	declaredBy("n3")
	three.Stop()
	start("n3", three.DataDir, "")
	declaredBy("nobody")
	lines, _ := awaitRecords(t, first.Client, api.RecordQuery{},
		"created: receiver chat, of type slack; by tenement.toml of n2", "changed: receiver chat has after = 3m instead of 1m; by tenement.toml of n3",
		"changed: receiver chat has after = 1m instead of 3m; by tenement.toml of n3", "removed: receiver chat; by tenement.toml of n3")
	if text := strings.Join(lines, "\n"); strings.Count(text, "receiver") != 4 || strings.Contains(text, "alert-") {
		t.Errorf("the history tells of bookkeeping:\n%s", text)
	}
}
