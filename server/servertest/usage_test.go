package servertest_test

import (
	"encoding/json"
	"errors"
	"net/http"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/driver"
	"github.com/tenement-fleet/tenement/runtime/fake"
	"github.com/tenement-fleet/tenement/server/servertest"
)

// awaitUsage asks until done accepts the answer.
func awaitUsage(t *testing.T, n *servertest.Node, what string, done func(*api.Usage) bool) (u *api.Usage) {
	t.Helper()
	defer func() {
		if t.Failed() {
			t.Logf("last usage: %+v", u)
		}
	}()
	pollStore(t, what, func() bool {
		var err error
		u, err = n.Client.Usage(t.Context())
		noError(t, err)
		return done(u)
	})
	return u
}

func rowOf(u *api.Usage, id string) api.InstanceUsage {
	if i := slices.IndexFunc(u.Instances, func(r api.InstanceUsage) bool { return r.ID == id }); i >= 0 {
		return u.Instances[i]
	}
	return api.InstanceUsage{}
}

// askAsTenant reads a path of the API with a token of the tenant.
func askAsTenant(t *testing.T, n *servertest.Node, tenant, path string, status int, into any) {
	t.Helper()
	token, err := n.Client.CreateToken(t.Context(), api.TokenRequest{Tenant: tenant})
	noError(t, err)
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://localhost"+path, nil)
	noError(t, err)
	req.Header.Set("Authorization", "Bearer "+token.Secret)
	res, err := n.HTTP.Do(req)
	noError(t, err)
	defer res.Body.Close()
	if res.StatusCode != status {
		t.Fatalf("GET %s as %s: %d, want %d", path, tenant, res.StatusCode, status)
	}
	noError(t, json.NewDecoder(res.Body).Decode(into))
}

func totalOf(s *api.Series) (sum api.Point) {
	for _, p := range s.Points {
		sum.Requests, sum.Errors, sum.Wakes, sum.Slow = sum.Requests+p.Requests, sum.Errors+p.Errors, sum.Wakes+p.Wakes, max(sum.Slow, p.Slow)
	}
	return sum
}

func TestUsageOfACluster(t *testing.T) {
	t.Parallel()
	c, ctx := startCluster(t, 3), t.Context()
	for _, id := range []string{"alice", "bob"} {
		_, err := c[0].Client.PutInstance(ctx, &api.Instance{Service: "app", ID: id, Pin: c[2].ID}, nil)
		noError(t, err)
	}
	alice := c.write(t, ref("alice"))
	c[0].Wait(ref("bob"), api.StateRunning)
	_, err := c[0].Client.PutInstance(ctx, &api.Instance{Service: "app", ID: "bob", Pin: c[2].ID, Desired: api.DesiredStopped}, nil)
	noError(t, err)
	c[0].Wait(ref("bob"), api.StateStopped)
	catchUp(t, c...)
	for _, n := range c {
		n.Want("alice.app.localhost", "/", "app:alice")
		pollStore(t, "bob is held", func() bool {
			in, err := n.Client.Instance(ctx, ref("bob"))
			return err == nil && in.State() == api.StateStopped
		})
		if status, _, err := n.Get("bob.app.localhost", "/"); status != http.StatusServiceUnavailable {
			t.Fatalf("bob: %d, %v", status, err)
		}
	}
	noError(t, os.WriteFile(c.diary(alice), make([]byte, 100_000), 0o600))

	u := awaitUsage(t, c[1], "each request counts once", func(u *api.Usage) bool {
		a, b := rowOf(u, "alice"), rowOf(u, "bob")
		return len(u.Nodes) == 3 && a.Disk == 100_000 && a.Traffic == api.Traffic{Requests: 3} && b.Traffic == api.Traffic{Requests: 3, Errors: 3}
	})
	var requests uint64
	for _, n := range u.Nodes {
		if requests += n.Requests; n.Name == "" || n.CPUs == 0 || n.Memory == 0 || n.Memory > n.MemoryTotal || n.Disk > n.DiskTotal || n.DiskTotal == 0 {
			t.Errorf("node: %+v", n)
		}
	}
	if a := rowOf(u, "alice"); requests != 6 || a.Node != c[2].ID || a.LastUsed.IsZero() || len(u.Revisions) != 1 || u.Revisions[0].Traffic != (api.Traffic{Requests: 6, Errors: 3}) {
		t.Errorf("usage: %+v", u)
	}
	for q, want := range map[api.SeriesQuery]uint64{
		{}: 6, {Service: "app"}: 6, {Service: "app", ID: "alice"}: 3, {ID: "alice", Node: c[2].ID}: 3, {ID: "alice", Node: c[0].ID}: 0,
	} {
		pollStore(t, "a series of all nodes", func() bool {
			s, err := c[0].Client.Series(ctx, q)
			noError(t, err)
			if sum := totalOf(s); s.Silent == nil && (sum.Requests != want || (sum.Slow > 0) != (q.ID == "")) {
				t.Errorf("series %+v: %+v, want %d requests", q, sum, want)
			}
			return s.Silent == nil
		})
	}
	for _, q := range []api.SeriesQuery{{Service: "no"}, {Service: "app", ID: "no"}, {Node: "no"}} {
		if _, err := c[0].Client.Series(ctx, q); api.CodeOf(err) != api.CodeNotFound {
			t.Errorf("series %+v: %v", q, err)
		}
	}
	checkTenantUsage(t, c[1])

	plan, err := c[1].Client.Plan(ctx, api.PlanRequest{Lose: []string{c[2].ID}})
	if err != nil || len(plan.Changes) != 2 || !plan.Changes[0].Waits {
		t.Errorf("plan: %+v, %v", plan, err)
	}

	c[2].Stop()
	awaitUsage(t, c[0], "a stopped node is silent", func(u *api.Usage) bool {
		return len(u.Silent) == 1 && len(u.Nodes) == 2 && len(u.Instances) == 0
	})
}

func checkTenantUsage(t *testing.T, n *servertest.Node) {
	t.Helper()
	var u api.Usage
	askAsTenant(t, n, "alice", "/api/usage", http.StatusOK, &u)
	if len(u.Instances) != 1 || u.Instances[0].ID != "alice" || u.Nodes != nil || u.Revisions != nil {
		t.Errorf("a tenant gets %+v", u)
	}
	for _, query := range []string{"", "?service=app"} {
		var s api.Series
		askAsTenant(t, n, "alice", "/api/usage/series"+query, http.StatusOK, &s)
		if sum := totalOf(&s); sum.Requests != 3 || sum.Errors != 0 {
			t.Errorf("a tenant's series%s: %+v", query, sum)
		}
	}
	askAsTenant(t, n, "alice", "/api/usage/series?service=app&id=bob", http.StatusNotFound, new(any))
	askAsTenant(t, n, "alice", "/api/usage/series?node="+n.ID, http.StatusForbidden, new(any))
}

// A program that can't start answers nothing. The proxy's 502 counts for its revision, for five minutes.
func TestUsageOfAFailedRevision(t *testing.T) {
	t.Parallel()
	var ahead atomic.Int64
	m := machine(t, func(s driver.Spec) fake.Behaviour {
		if slices.Contains(s.Env, "BAD=1") {
			return fake.Behaviour{StartError: errors.New("no such program")}
		}
		return fake.Behaviour{Listen: "tcp"}
	})
	n := servertest.Start(t, servertest.Config{Machine: m, Now: func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }})
	ctx := t.Context()
	put := func(bad string) uint64 {
		s, err := n.Client.PutService(ctx, &api.Service{
			Name: "app", Command: "true", Isolation: api.IsolationProcess, Env: map[string]string{"BAD": bad}, StorageQuota: api.MiB, StorageQuotaSoft: true,
		}, nil)
		noError(t, err)
		return s.Program()
	}
	bad := put("1")
	_, err := n.Client.PutInstance(ctx, &api.Instance{Service: "app", ID: "a", Desired: api.DesiredAsleep, Settings: &api.Settings{StorageQuota: 2 * api.MiB}}, nil)
	noError(t, err)
	_, err = n.Client.WaitInstance(ctx, ref("a"), func(i *api.Instance) (bool, error) { return i.Node != "", nil })
	noError(t, err)
	if status, _, err := n.Get("a.app.localhost", "/"); status < 500 {
		t.Fatalf("got %d, %v", status, err)
	}
	put("0")
	ahead.Add(int64(2 * time.Second))
	awaitUsage(t, n, "the error", func(u *api.Usage) bool { return len(u.Revisions) > 0 })
	ahead.Add(int64(4 * time.Minute))
	u := awaitUsage(t, n, "the error stays", func(u *api.Usage) bool { return len(u.Revisions) > 0 })
	if want := (api.RevisionUsage{Service: "app", Revision: bad, Traffic: api.Traffic{Requests: 1, Errors: 1}}); u.Revisions[0] != want || rowOf(u, "a").Quota != 2*api.MiB {
		t.Errorf("got %+v, want %+v and the instance's own quota", u, want)
	}
	ahead.Add(int64(6 * time.Minute))
	u = awaitUsage(t, n, "the error is forgotten", func(u *api.Usage) bool { return len(u.Revisions) == 0 })
	if a := rowOf(u, "a"); a.Requests != 0 || a.LastUsed.IsZero() {
		t.Errorf("later: %+v", a)
	}
	s, err := n.Client.Series(ctx, api.SeriesQuery{Service: "app", ID: "a"})
	if err != nil || len(s.Points) < 11 || totalOf(s) != (api.Point{Requests: 1, Errors: 1, Wakes: 1}) {
		t.Errorf("series: %+v, %v", s, err)
	}
}
