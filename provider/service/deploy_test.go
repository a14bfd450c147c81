package service

import (
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

func TestPausedRolloutIsNotAwaited(t *testing.T) {
	err := rolledOut(t.Context(), nil, &api.Service{Name: "web", Rollout: &api.Rollout{State: api.RolloutPaused}}, "")
	if api.CodeOf(err) != api.CodeConflict || !strings.Contains(err.Error(), "ten rollout web resume") {
		t.Errorf("got %v", err)
	}
}

func TestSettingsAdvice(t *testing.T) {
	own, failed := &api.Settings{PidsLimit: 1}, &api.Observed{State: api.StateFailed, Reason: "exit code 3"}
	got := settingsAdvice([]*api.Instance{
		{Service: "web", ID: "a", Observed: failed},
		{Service: "web", ID: "b", Settings: own, Observed: &api.Observed{State: api.StateAsleep}},
		{Service: "web", ID: "c", Settings: own, Observed: failed},
	})
	if !strings.Contains(got, "ten env set web:c") {
		t.Errorf("got %q", got)
	}
}
