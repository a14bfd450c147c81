package httpapi

import (
	"context"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

// late is a cluster of which this node does not know the newest changes.
type late struct {
	*fakeCluster
	knows View // nil: everything
}

func (l *late) View() View {
	if l.knows != nil {
		return l.knows
	}
	return l.fakeCluster.View()
}

// TestMadeElsewhere: what was made through another node a moment ago can be changed through this
// one, although it has not heard of it. Nobody is asked about what a call makes itself.
func TestMadeElsewhere(t *testing.T) {
	var l *late
	asked := 0
	f := newFixture(t, func(c *Config) {
		l = &late{fakeCluster: c.Cluster.(*fakeCluster)}
		c.Cluster = l
		c.Consistent = func(context.Context) (View, error) { asked++; return l.fakeCluster.View(), nil }
	})
	before := f.cluster.View()
	made := &api.Service{Name: "made", Command: "run"}
	made.SetDefaults()
	if _, err := f.cluster.PutService(t.Context(), made, nil); err != nil {
		t.Fatal(err)
	}
	l.knows = before
	for _, call := range []struct {
		method, path, body string
		asks               int
	}{
		{"PUT", "/api/instances/made:one", `{}`, 1},
		{"DELETE", "/api/instances/made:one?purge=true", "", 1},
		{"DELETE", "/api/services/made", "", 1},
		{"PUT", "/api/services/other", `{"command":"run"}`, 0},
	} {
		asked = 0
		w := f.do(request("admin", call.method, call.path, call.body))
		if w.Code/100 != 2 || asked != call.asks {
			t.Errorf("%s %s: got %d %s, asked %d times, want %d", call.method, call.path, w.Code, w.Body, asked, call.asks)
		}
		if f.routed != l.View().Index() {
			t.Errorf("%s %s: answered before requests were routed by it", call.method, call.path)
		}
	}
}
