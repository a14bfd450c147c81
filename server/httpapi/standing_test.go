package httpapi

import (
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

func TestASleeperWhoseDataCannotArriveIsStranded(t *testing.T) {
	f := newFixture(t)
	f.cluster.view.nodes = append(f.cluster.view.nodes, &api.Node{ID: "node-3", Name: "full", Behind: "its disk is full"})
	for from, want := range map[string]string{"node-3": "waits for full, which is behind", "node-0": "which has its data and is down", "node-2": ""} {
		f.cluster.view.instances[api.Ref{Service: "notes", ID: "moved"}] = &api.Instance{
			Service: "notes", ID: "moved", Node: thisNode, DataNode: from, Generation: 2, Observed: &api.Observed{State: api.StateAsleep, Generation: 2},
		}
		var i api.Instance
		f.admin(t, 200, "GET", "/api/instances/notes:moved", "", &i)
		if i.Stranded() != (want != "") || !strings.Contains(i.Observed.Reason, want) {
			t.Errorf("data on %s: got %+v", from, i.Observed)
		}
	}
}

func TestQuotedOutputIsMasked(t *testing.T) {
	f := newFixture(t, func(c *Config) {
		c.Mask = func(ref api.Ref) func(string) string { return strings.NewReplacer("key-of-"+ref.ID, "***").Replace }
	})
	f.runtime.fails[carol] = api.Errorf(api.CodeFailed, "exit code 1")
	f.logs.entries = []api.LogEntry{{Service: "notes", Instance: "carol", Time: f.now, Message: "bad key-of-carol"}}
	for _, c := range []struct{ method, path, body, want string }{
		{"POST", "/api/instances/spawn", spawnCarol, "bad ***"},
		{"GET", "/api/logs?masked=true", "", "bad ***"},
		{"GET", "/api/logs", "", "bad key-of-carol"},
	} {
		if w := f.do(request("admin", c.method, c.path, c.body)); !strings.Contains(w.Body.String(), c.want) {
			t.Errorf("%s: got %s", c.path, w.Body)
		}
	}
}
