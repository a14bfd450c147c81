package client

import (
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

func TestOutcomeNamesWhatFailsAfterwards(t *testing.T) {
	h := &api.History{Service: &api.Service{Name: "app"}, Entries: []api.HistoryEntry{
		{Index: 5, Rollout: 3, Kind: api.HistoryWentBack},
		{Index: 7, Rollout: 5, Kind: api.HistoryFailed, Text: "app:a failed"},
		{Index: 7, Rollout: 5, Kind: api.HistoryPromoted},
		{Index: 9, Rollout: 8, Kind: api.HistoryPromoted},
	}}
	for rollout, want := range map[uint64]bool{3: true, 5: true, 8: false} {
		end := outcomeOf(h, &api.Rollout{Revision: rollout})
		err := (&Outcome{HistoryEntry: *end, Service: h.Service, Failure: failureAfter(h, end)}).Err()
		if got := api.CodeOf(err) == api.CodeFailed && strings.Contains(err.Error(), "but app:a failed"); got != want {
			t.Errorf("rollout %d: got %v", rollout, err)
		}
	}
}
