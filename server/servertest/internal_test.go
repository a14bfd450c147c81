package servertest_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/server/servertest"
)

// TestInternalService: its default hosts answer as those of no service, and its routes go on.
func TestInternalService(t *testing.T) {
	t.Parallel()
	n := servertest.Start(t, servertest.Config{})
	ctx, one := t.Context(), api.Ref{Service: "db", ID: "one"}
	get := func(host string) (int, string) {
		t.Helper()
		status, body, err := n.Get(host, "/")
		noError(t, err)
		body, _, _ = strings.Cut(body, "Request: ") // each has an id of its own
		return status, body
	}
	declare := func(internal bool) {
		t.Helper()
		db := &api.Service{Name: "db", Command: "true", Isolation: api.IsolationProcess, SpawnOnRequest: true, Internal: internal}
		_, err := n.Client.PutService(ctx, db, nil)
		noError(t, err)
		pollStore(t, "the change", func() bool {
			status, _ := get("one.db.localhost")
			return (status == http.StatusOK) != internal
		})
	}
	declare(false)
	before := n.Wait(one, api.StateRunning)
	_, err := n.Client.PutRoute(ctx, &api.Route{Name: "tool", Hosts: []string{"tool.example.com"}, Backends: []api.Backend{{Service: "db"}}}, nil)
	noError(t, err)

	declare(true)
	for _, id := range []string{"", "one.", "new."} {
		wantStatus, want := get(id + "absent.localhost")
		if status, body := get(id + "db.localhost"); status != wantStatus || body != want {
			t.Errorf("%sdb: got %d %q, want %d %q", id, status, body, wantStatus, want)
		}
	}
	if _, err := n.Client.Instance(ctx, api.Ref{Service: "db", ID: "new"}); err == nil {
		t.Error("a request has created an instance")
	}
	if status, body := get("tool.example.com"); status != http.StatusOK {
		t.Errorf("the route: got %d %q", status, body)
	}

	declare(false)
	if after := n.Wait(one, api.StateRunning); after.Observed.PID != before.Observed.PID || !after.Observed.Since.Equal(before.Observed.Since) {
		t.Errorf("it was restarted: %+v, then %+v", before.Observed, after.Observed)
	}
}
