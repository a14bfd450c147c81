package servertest_test

import (
	"testing"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/server/servertest"
)

// TestRestartAnswersWithNewRun: every server answers a restart with the new program, whichever
// server runs it.
func TestRestartAnswersWithNewRun(t *testing.T) {
	nodes := servertest.Cluster(t, 2, servertest.Config{Machine: machine(t, (&trials{}).behave), Logger: testLogger(t)})
	if _, err := nodes[0].Client.PutService(t.Context(), versioned("1"), nil); err != nil {
		t.Fatal(err)
	}
	for k, id := range []string{"a", "b"} {
		if _, err := nodes[k].Client.PutInstance(t.Context(), &api.Instance{Service: "app", ID: id, Pin: nodes[1-k].ID}, nil); err != nil {
			t.Fatal(err)
		}
		before := nodes[k].Wait(ref(id), api.StateRunning)
		after, err := nodes[k].Client.Restart(t.Context(), ref(id))
		if err != nil {
			t.Fatal(err)
		}
		if !after.Accepts() || after.Observed.PID == before.Observed.PID {
			t.Errorf("got %+v, want another run than %+v", after.Observed, before.Observed)
		}
	}
}
