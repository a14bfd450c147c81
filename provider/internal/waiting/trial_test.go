package waiting

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/api/client"
)

func TestTrial(t *testing.T) {
	now, hour := time.Unix(1_700_000_000, 0), api.Seconds(3600)
	instance := func(id string, state api.State, age time.Duration) *api.Instance {
		return &api.Instance{
			Service: "web", ID: id, Fleet: id, Desired: api.DesiredRunning, CreatedAt: now,
			Observed: &api.Observed{State: state, Healthy: state == api.StateRunning, Since: now.Add(-age)},
		}
	}
	healthy, crashed := instance("new", api.StateRunning, 0), instance("new", api.StateBackoff, 0)
	for name, tt := range map[string]struct {
		bundle string
		trial  api.Duration
		all    []*api.Instance
		fails  bool
	}{
		"crashes":              {"b", hour, []*api.Instance{crashed}, true},
		"has no bundle":        {"", hour, []*api.Instance{crashed}, false},
		"another has worked":   {"b", hour, []*api.Instance{healthy, instance("old", api.StateRunning, 2*time.Hour)}, false},
		"only another crashes": {"b", api.Duration(time.Millisecond), []*api.Instance{healthy, instance("old", api.StateFailed, 0)}, false},
	} {
		t.Run(name, func(t *testing.T) {
			c := answering(t, map[string]any{
				"/api/services/web": api.Service{Bundle: tt.bundle, RolloutRules: &api.RolloutRules{Trial: &tt.trial}},
				"/api/instances":    tt.all,
			})
			fleet := &api.Fleet{Service: "web", Name: "new", Replicas: 1, CreatedAt: now}
			for _, err := range []error{InstanceTrial(t.Context(), c, healthy), FleetTrial(t.Context(), c, fleet)} {
				if (err != nil) != tt.fails || tt.fails && api.CodeOf(err) != api.CodeFailed {
					t.Errorf("got %v", err)
				}
			}
		})
	}
}

// answering returns a client whose server has a fixed answer for each path.
func answering(t *testing.T, answers map[string]any) *client.Client {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(answers[r.URL.Path])
	}))
	t.Cleanup(server.Close)
	c, err := client.New(client.Config{Endpoints: []string{server.URL}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}
