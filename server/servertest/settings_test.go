package servertest_test

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/snapshotfile"
	"github.com/tenement-fleet/tenement/runtime/fake"
	"github.com/tenement-fleet/tenement/server/servertest"
)

// tenancy is a cluster with the service notes, whose instance alice has settings of its own.
type tenancy struct {
	*testing.T
	*servertest.Node
	ctx   context.Context
	alice api.Ref
}

func newTenancy(t *testing.T, n *servertest.Node) *tenancy {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	c := &tenancy{T: t, Node: n, ctx: ctx, alice: api.Ref{Service: "notes", ID: "alice"}}
	c.ok(n.Client.PutService(ctx, &api.Service{
		Name: "notes", Command: "true", Isolation: api.IsolationProcess, MaxRestarts: -1, StorageQuotaSoft: true,
		Env: map[string]string{"PLAN": "free", "KEY": "of-the-service", "ALL": "1"}, SecretEnv: []string{"KEY"},
	}, nil))
	c.ok(n.Client.PutInstance(ctx, &api.Instance{Service: "notes", ID: "alice", Settings: &api.Settings{
		Env: map[string]string{"PLAN": "gold", "TOKEN": "hunter-1"}, SecretEnv: []string{"TOKEN"}, StorageQuota: 5 * api.MiB,
	}}, nil))
	c.sees("alice", "PLAN=gold", "TOKEN=hunter-1", "KEY=of-the-service", "ALL=1")
	return c
}

func (c *tenancy) ok(_ any, err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

// sees waits until an instance runs with its settings, and checks its environment.
func (c *tenancy) sees(id string, want ...string) {
	c.Helper()
	c.ok(c.Client.WaitSettings(c.ctx, api.Ref{Service: "notes", ID: id}))
	_, env, err := c.Get(id+".notes.localhost", "/env")
	for _, line := range want {
		if !slices.Contains(strings.Split(env, "\n"), line) {
			c.Fatalf("%s lacks %s: %q, %v", id, line, env, err)
		}
	}
}

func (c *tenancy) set(name, value string) {
	c.Helper()
	c.ok(c.Client.ChangeSettings(c.ctx, c.alice, api.SettingsChange{Env: map[string]string{name: value}}))
}

// ask calls the API as any HTTP client does, with a token of the tenant, or of an admin for "".
func (c *tenancy) ask(tenant, method, path, body string, status int) string {
	c.Helper()
	token, err := c.Client.CreateToken(c.ctx, api.TokenRequest{Tenant: tenant})
	c.ok(token, err)
	req, err := http.NewRequestWithContext(c.ctx, method, "http://localhost/api/instances"+path, strings.NewReader(body))
	c.ok(req, err)
	req.Header = http.Header{"Authorization": {"Bearer " + token.Secret}, "Content-Type": {"application/json"}}
	resp, err := c.HTTP.Do(req)
	c.ok(resp, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != status {
		c.Fatalf("%s %s: %d %s, %v", method, path, resp.StatusCode, text, err)
	}
	c.clean(method+" "+path, string(text))
	return string(text)
}

func (c *tenancy) clean(what, text string) {
	c.Helper()
	if strings.Contains(text, "hunter") || strings.Contains(text, `"sealed":`) {
		c.Errorf("%s holds a secret: %s", what, text)
	}
}

func TestSettingsOfAnInstance(t *testing.T) {
	t.Parallel()
	machine, log := fake.NewMachine(nil), &logged{}
	t.Cleanup(machine.Close)
	nodes := servertest.Cluster(t, 2, servertest.Config{Machine: machine, Logger: slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelDebug}))})
	c, bob := newTenancy(t, nodes[1]), api.Ref{Service: "notes", ID: "bob"}
	since := c.Client.Index()
	c.ok(c.Client.Spawn(c.ctx, bob))
	c.set("KEY", "hunter-2") // secret, as in the service
	c.sees("alice", "KEY=hunter-2", "TOKEN=hunter-1", "PLAN=gold")
	c.sees("bob", "KEY=of-the-service", "PLAN=free")

	// None of this changes the settings.
	c.set("KEY", "hunter-2")
	c.ask("", "PUT", "/notes:alice", c.ask("", "GET", "/notes:alice", "", 200), 200)
	c.ask("", "PUT", "/notes:alice", `{"weight":3}`, 200)
	c.ask("", "PUT", "/notes:alice/weight", `{"weight":4}`, 200)
	c.ask("", "PUT", "/notes:alice", `{"settings":{"env":{"A":"hunter-3"},"secret_evn":["A"]}}`, 400)
	c.ask("", "PUT", "/notes:alice", `{"settings":{"env":["hunter-3"]}}`, 400)
	c.ask("", "PATCH", "/notes:alice/settings", `{"secret_env":["A=hunter-3"]}`, 400)
	c.ask("", "PATCH", "/notes:bob/settings", `{"secret_env":["KEY"]}`, 400)
	c.ask("alice", "PATCH", "/notes:alice/settings", `{"storage_quota":"1GiB"}`, 403)
	c.ask("alice", "PUT", "/notes:alice", `{"settings":{}}`, 403)
	for _, path := range []string{"", "/notes:alice"} {
		if got := c.ask("alice", "GET", path, "", 200); strings.Contains(got, "gold") || !strings.Contains(got, "5MiB") {
			t.Errorf("a tenant should see its limits and no variables: %s", got)
		}
	}
	if got := c.ask("", "GET", "/notes:alice/storage", "", 200); !strings.Contains(got, `"quota":"5MiB"`) {
		t.Errorf("the storage is %s", got)
	}
	for e, err := range c.Client.Events(c.ctx, since) {
		c.ok(e, err)
		text, _ := json.Marshal(e)
		if c.clean("an event", string(text)); e.Key == "notes:alice" && e.Instance.EffectiveWeight() == 4 {
			break
		}
	}
	rotate(t, c.Node)
	c.ask("", "DELETE", "/notes:alice?hold", "", 200)
	if a, b := machine.Count(fake.OpStart, c.alice), machine.Count(fake.OpStart, bob); a != 2 || b != 1 {
		t.Errorf("alice started %d times and bob %d, want 2 and 1", a, b)
	}
	c.ok(c.Client.Spawn(c.ctx, c.alice))
	c.sees("alice", "KEY=hunter-2", "TOKEN=hunter-1", "PLAN=gold")

	c.set("TOKEN", "hunter-4") // the rotation has erased the earlier entries of the log
	c.sees("alice", "TOKEN=hunter-4")
	c.ask("", "PUT", "/notes:alice", `{"settings":{}}`, 200)
	c.sees("alice", "KEY=of-the-service", "PLAN=free")
	for _, n := range nodes {
		n.Stop()
	}
	c.clean("the log", log.String())
	for _, n := range nodes {
		if secret, plain := filesWith(t, n.DataDir, "hunter"), filesWith(t, n.DataDir, `"gold"`); len(secret) > 0 || len(plain) == 0 {
			t.Errorf("a secret is in %v, a plain variable in %v", secret, plain)
		}
	}
}

func TestSnapshotOutlastsTheSecret(t *testing.T) {
	t.Parallel()
	c := newTenancy(t, servertest.Start(t, servertest.Config{}))
	var saved bytes.Buffer
	c.ok(c.Client.SaveSnapshot(c.ctx, &saved))
	rotate(t, c.Node)
	c.ok(nil, c.Client.RestoreSnapshot(c.ctx, &saved, int64(saved.Len()), false))
	c.ok(c.Client.Restart(c.ctx, c.alice))
	c.sees("alice", "TOKEN=hunter-1")
	c.Stop()
	if files := filesWith(t, c.DataDir, "hunter"); len(files) > 0 {
		t.Errorf("a secret is in %v", files)
	}
}

// An instance must not start without a value that nobody can open.
func TestSettingsWhoseSecretIsGone(t *testing.T) {
	t.Parallel()
	c := newTenancy(t, servertest.Start(t, servertest.Config{}))
	var saved bytes.Buffer
	c.ok(c.Client.SaveSnapshot(c.ctx, &saved))
	h, v, err := snapshotfile.Read(&saved)
	c.ok(h, err)
	c.ok(snapshotfile.Write(&saved, v.WithSealedVariables(func(api.Ref, string, string) string { return "gone:AAAA" }), h.Node, h.CreatedAt))
	c.ok(nil, c.Client.RestoreSnapshot(c.ctx, &saved, int64(saved.Len()), false))
	c.sees("alice", "TOKEN=hunter-1")
	if _, err := c.Client.Restart(c.ctx, c.alice); err == nil || !strings.Contains(err.Error(), "ten env set notes:alice") {
		t.Fatalf("a restart gave %v", err)
	}
	rotate(t, c.Node)
	c.set("TOKEN", "hunter-2")
	c.sees("alice", "TOKEN=hunter-2", "PLAN=gold")
}
