package servertest_test

import (
	"bufio"
	"context"
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/server/servertest"
)

// TestSessionInACluster signs in at one server with the ticket of another. The session outlasts the
// leader, and a restart.
func TestSessionInACluster(t *testing.T) {
	nodes := servertest.Cluster(t, 2, servertest.Config{})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var cookies []*http.Cookie
	ask := func(n *servertest.Node, method, path, body string, want int) *http.Response {
		t.Helper()
		r, err := http.NewRequestWithContext(ctx, method, "http://127.0.0.1"+path, strings.NewReader(body))
		noError(t, err)
		r.Header.Set("Content-Type", "application/json")
		for _, c := range cookies {
			r.AddCookie(c)
		}
		res, err := n.HTTP.Do(r)
		noError(t, err)
		t.Cleanup(func() { res.Body.Close() })
		if res.StatusCode != want {
			t.Fatalf("%s %s: got %s, want %d", method, path, res.Status, want)
		}
		return res
	}
	catchUp(t, nodes...)
	ticket, err := nodes[0].Client.CreateTicket(ctx)
	noError(t, err)
	signIn := `{"ticket":"` + ticket.Ticket + `"}`
	cookies = ask(nodes[1], "POST", "/api/session", signIn, 200).Cookies()
	for _, n := range nodes {
		ask(n, "POST", "/api/session", signIn, 401)
		ask(n, "POST", "/api/tokens", `{"tenant":"alice"}`, 201)
	}

	events := bufio.NewScanner(ask(nodes[1], "GET", "/api/events?with=status", "", 200).Body)
	awaitStatus := func(stale bool) {
		t.Helper()
		for events.Scan() {
			var s api.Status
			if data, ok := strings.CutPrefix(events.Text(), "data: "); ok && json.Unmarshal([]byte(data), &s) == nil && s.Cluster != nil && s.Stale == stale {
				return
			}
		}
		t.Fatalf("no status with stale %v: %v", stale, events.Err())
	}
	awaitStatus(false)
	nodes[0].Stop()
	awaitStatus(true)
	ask(nodes[1], "GET", "/api/dashboard/", "", 200)
	ask(nodes[1], "GET", "/api/services", "", 200)
	ticket, err = nodes[1].Client.CreateTicket(ctx)
	noError(t, err)
	ask(nodes[1], "POST", "/api/session", `{"ticket":"`+ticket.Ticket+`"}`, 200)

	ask(servertest.Start(t, servertest.Config{Name: "n1", DataDir: nodes[0].DataDir}), "GET", "/api/services", "", 200)
}

func TestTicketsAreForThePrintedHost(t *testing.T) {
	t.Parallel()
	n := servertest.Start(t, servertest.Config{TOML: app("", `"one"`)})
	origin := func() string { return surely(n.Client.CreateTicket(t.Context())).Origin }
	if got := origin(); !strings.HasPrefix(got, "http://localhost:") {
		t.Errorf("got %s", got)
	}
	surely(n.Client.PutRoute(t.Context(), &api.Route{Name: "r", Paths: []string{"/shop"}, Backends: []api.Backend{{Service: "app"}}}, nil))
	if got := origin(); !strings.HasPrefix(got, "http://127.0.0.1:") {
		t.Errorf("with a program on localhost: %s", got)
	}
}
