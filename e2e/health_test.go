package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

// TestHealth: with one server of three dead, and with two, neither health nor ps tells that all
// is as it was.
func TestHealth(t *testing.T) {
	t.Parallel()
	f := startFleet(t, 3, appConfig("isolation = \"process\"\non_disconnect = \"keep\"", ""))
	one := f.nodes[0]
	refs := []string{"app:a", "app:b", "app:c"}
	for _, ref := range refs {
		one.put("/api/instances/"+ref, api.Instance{Desired: api.DesiredRunning})
	}
	owner, _ := f.owners(one, refs...)
	on := map[*ten]string{}
	for ref, s := range owner {
		on[s] = ref
	}
	f.waitVoters(3)
	if _, said, code := one.exec("health"); code != 0 || !strings.Contains(said, "all is well on 3 nodes") {
		t.Errorf("all runs: exit %d, %s", code, said)
	}
	if status, body := one.get("localhost", "/health/cluster"); status != 200 || body != "{\"well\":true}\n" {
		t.Errorf("all runs: got %d %s", status, body)
	}

	wants := func(what string, args []string, code int, parts ...string) {
		t.Helper()
		until(t, patience, func() error {
			out, said, got := one.exec(args...)
			for _, part := range parts {
				if all := strings.Join(strings.Fields(out+said), " "); !strings.Contains(all, part) || got != code {
					return fmt.Errorf("%s: ten %s: exit %d, want %d with %q:\n%s%s", what, args[0], got, code, part, out, said)
				}
			}
			return nil
		})
	}
	f.nodes[2].die()
	wants("one dead", []string{"health"}, 1, "node n3 unhealthy down", "2 of 3 voting nodes are up", on[f.nodes[2]]+" lost running", on[f.nodes[1]]+" healthy")
	wants("one dead", []string{"ps"}, 0, on[f.nodes[2]]+" n3 lost")
	if status, body := one.get("localhost", "/health/cluster"); status != 503 || strings.Contains(body, "n3") {
		t.Errorf("one dead: got %d %s", status, body)
	}

	f.nodes[1].die()
	wants("two dead", []string{"health"}, 1, "there is no leader", on[f.nodes[1]]+" unknown running", on[one]+" healthy")
	wants("two dead", []string{"ps"}, 0, "this server has had no leader for", on[f.nodes[1]]+" n2 unknown")
	wants("two dead", []string{"ps", "--json"}, 0, `"trouble": "unknown"`, `{"warning":"this server has had no leader`, `"as_of":"`)
	wants("two dead", []string{"service", "list"}, 0, "this server has had no leader for")
}
