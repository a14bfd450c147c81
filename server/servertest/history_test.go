package servertest_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
	"github.com/tenement-fleet/tenement/internal/within"
	"github.com/tenement-fleet/tenement/runtime/driver"
	"github.com/tenement-fleet/tenement/server/servertest"
)

func surely[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// recordsClient returns a client that presents a new token at a node's HTTP port.
func recordsClient(t *testing.T, n *servertest.Node, r api.TokenRequest) (*client.Client, *api.CreatedToken) {
	t.Helper()
	token := surely(n.Client.CreateToken(t.Context(), r))
	c := surely(client.New(client.Config{Endpoints: []string{"http://" + surely(n.Client.Node(t.Context())).HTTPAddress}, Token: token.Secret}))
	t.Cleanup(c.Close)
	return c, token
}

// awaitRecords waits until lines that begin with the wanted texts are among the records, in that order.
func awaitRecords(t *testing.T, c *client.Client, q api.RecordQuery, want ...string) (lines, silent []string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	left := want
	err := within.Poll(ctx, func() (bool, error) {
		found, err := c.Records(ctx, q)
		if err != nil {
			return false, err
		}
		lines, silent, left = nil, found.Silent, want
		for _, r := range found.Records {
			line := fmt.Sprintf("%s: %s; by %s", r.Kind, r.Text, r.Actor)
			if lines = append(lines, line); len(left) > 0 && strings.HasPrefix(line, left[0]) {
				left = left[1:]
			}
		}
		return len(left) == 0, nil
	})
	if err != nil {
		t.Fatalf("%v: %q are missing in\n%s", err, left, strings.Join(lines, "\n"))
	}
	return lines, silent
}

func TestHistoryOfALife(t *testing.T) {
	t.Parallel()
	ctx, one := t.Context(), ref("one")
	cfg := servertest.Config{Name: "n1", DataDir: servertest.TempDir(t), TOML: app("max_restarts = 0", `"one", "two"`)}
	n := servertest.Start(t, cfg)
	n.Wait(one, api.StateRunning)
	admin, token := recordsClient(t, n, api.TokenRequest{Description: "deploy bot"})
	bot := "deploy bot (token " + token.ID + ") from 127.0.0.1"
	surely(admin.SetWeight(ctx, one, 30))
	n.Machine.Crash(one, driver.Exit{Known: true, Code: 3})
	n.Wait(one, api.StateFailed)
	surely(admin.Restart(ctx, one))
	surely(admin.PutInstance(ctx, &api.Instance{Service: "app", ID: "one", Desired: api.DesiredAsleep, Weight: new(30)}, nil))
	n.Wait(one, api.StateAsleep)
	n.Want("one.app.localhost", "/", "")
	q := api.RecordQuery{Service: "app", ID: "one"}
	life := []string{
		"created: it is set to run, with weight 100; by tenement.toml of n1", "placed: on n1, because it is new, and n1 is the only server",
		"started: it was not running, and is set to run",
		"changed: weight from 100 to 30; by " + bot, "crashed: ended with exit code 3", "failed: ended with exit code 3; gave up",
		"started: a restart was asked for; by " + bot, "changed: it is set to sleep and was set to run", "asleep: it was put to sleep", "woken: a request came",
	}
	before, _ := awaitRecords(t, admin, q, life...)

	tenant, _ := recordsClient(t, n, api.TokenRequest{Tenant: "one"})
	own, _ := awaitRecords(t, tenant, api.RecordQuery{}, "changed: weight from 100 to 30; by an administrator")
	if text := strings.Join(own, "\n"); len(own) != len(before) || strings.Contains(text, token.ID) || strings.Contains(text, "127.0.0.1") {
		t.Errorf("the tenant reads\n%s", text)
	}
	if _, err := tenant.Records(ctx, api.RecordQuery{ID: "two"}); api.CodeOf(err) != api.CodeNotFound {
		t.Errorf("another tenant's records: %v", err)
	}

	n.Stop()
	cfg.Machine = n.Machine
	n = servertest.Start(t, cfg)
	if after, _ := awaitRecords(t, n.Client, q, life...); !slices.Equal(after, before) {
		t.Errorf("after a restart\n%s\nbefore\n%s", strings.Join(after, "\n"), strings.Join(before, "\n"))
	}
}

// TestHistoryOutlivesAServer: a follower takes a change, loses its instance and goes, and then the quorum
// is lost. The last server still tells who and why, once.
func TestHistoryOutlivesAServer(t *testing.T) {
	t.Parallel()
	ctx, nodes := t.Context(), servertest.Cluster(t, 3, servertest.Config{})
	surely(nodes[0].Client.PutService(ctx, &api.Service{Name: "app", Command: "true", Isolation: api.IsolationProcess, StoragePersist: new(false)}, nil))
	in := &api.Instance{Service: "app", ID: "one", Pin: nodes[2].ID}
	surely(nodes[0].Client.PutInstance(ctx, in, nil))
	nodes[0].Wait(in.Ref(), api.StateRunning)
	admin, token := recordsClient(t, nodes[1], api.TokenRequest{Description: "ann"})
	ann := "; by ann (token " + token.ID
	surely(admin.Restart(ctx, in.Ref()))
	q := api.RecordQuery{ID: "one"}
	awaitRecords(t, admin, q, "started: a restart was asked for"+ann)

	in.Pin, in.Weight = "", new(7)
	surely(nodes[2].Client.PutInstance(ctx, in, nil))
	nodes[2].Stop()
	surely(admin.SetEligibility(ctx, "n3", api.EligibilityDraining, nil))
	want := []string{"created", "changed: weight from 100 to 7, pin from n3 to none; by user ", "moved: from n3 to n"}
	lines, silent := awaitRecords(t, admin, q, want...)
	if text := strings.Join(lines, "\n"); strings.Count(text, "weight from") != 1 || !strings.Contains(text, ": n3 has left, and ") || !slices.Equal(silent, []string{"n3"}) {
		t.Errorf("silent %v, and\n%s", silent, text)
	}
	awaitRecords(t, admin, api.RecordQuery{Node: "n3"}, "joined", "left", "draining: its instances are to move to other servers"+ann, "moved")

	surely(admin.PutService(ctx, &api.Service{Name: "app", Command: "true", Isolation: api.IsolationProcess, StoragePersist: new(false), MaxInstances: 5}, nil))
	if err := admin.DeleteService(ctx, "app", nil); err != nil {
		t.Fatal(err)
	}
	nodes[0].Stop()
	_, silent = awaitRecords(t, admin, api.RecordQuery{Service: "app"}, append(want, "changed: max_instances from 1000 to 5"+ann, "removed: its service was removed"+ann)...)
	if !slices.Equal(silent, []string{"n1", "n3"}) {
		t.Errorf("silent: %v", silent)
	}
}
