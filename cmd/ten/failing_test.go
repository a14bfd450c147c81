package main

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

func TestPromotionNamesFailingInstances(t *testing.T) {
	promoted := api.HistoryEntry{Index: 9, Rollout: 7, Kind: api.HistoryPromoted, Text: "notes:bob failed"}
	failed := api.HistoryEntry{Index: 9, Rollout: 7, Kind: api.HistoryFailed, Text: "notes:alice failed"}
	with := func(entries ...api.HistoryEntry) *world {
		s := httptest.NewServer(http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPost {
				answer(out, api.Service{Name: "notes", Rollout: &api.Rollout{Revision: 7}})
				return
			}
			answer(out, api.History{Service: &api.Service{Name: "notes"}, Entries: entries})
		}))
		t.Cleanup(s.Close)
		w := newWorld(t)
		w.env["TENEMENT_SERVER"] = s.URL
		return w
	}
	with(promoted).says(t, "rollout notes resume", 0, "warning: notes:bob failed")
	with(failed, promoted).says(t, "rollout notes --wait", exitFailed, "but notes:alice failed")
}
