package api_test

import (
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

func TestHaltedSaysWhatToDo(t *testing.T) {
	s := api.Service{Name: "web", Rollout: &api.Rollout{State: api.RolloutHalted, Revision: 7, Promoted: 5, Total: 3, Reason: "web:a failed"}}
	want := "the rollout of service web has halted with revision 7 in 0 of 3 instances: web:a failed. 'ten logs web' has what it said. " +
		"All others keep revision 5. Correct the service and apply it again; the former settings undo the change"
	if got := s.Halted(); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}
