package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"

	"github.com/tenement-fleet/tenement/api"
)

// routeMetrics answers with fixed scrapes, and shows a push as it has arrived.
func routeMetrics(mux *http.ServeMux) {
	mux.HandleFunc("GET /api/metrics", func(w http.ResponseWriter, r *http.Request) {
		all := []api.MetricSource{
			{Node: "n3", Error: "it does not answer, or runs an older ten"},
			{Node: "n1", Pushed: true, Series: 1, Text: "queue_length{queue=\"mail\"} 17\n"},
			{Node: "n1", Service: "notes", ID: "alice", Series: 1},
			{Node: "n2", Service: "notes", ID: "bob", Error: "get /metrics: status 404, want 200"},
		}
		service, id := r.FormValue("service"), r.FormValue("id")
		if id != "" {
			all[2].Text = "notes_total{instance=\"alice\",service=\"notes\"} 3\n"
		}
		answer(w, slices.DeleteFunc(all, func(s api.MetricSource) bool { return service != "" && s.Service != service || id != "" && s.ID != id }))
	})
	mux.HandleFunc("POST /api/metrics", func(w http.ResponseWriter, r *http.Request) {
		var m api.MetricPush
		if err := json.NewDecoder(r.Body).Decode(&m); err != nil {
			refuse(w, api.Errorf(api.CodeInvalid, "%v", err))
			return
		}
		answer(w, api.MetricSource{Node: "n1", Text: fmt.Sprintf("%s %v %q %v %s:%s %s\n", m.Name, *m.Value, m.Type, m.Labels, m.Service, m.ID, m.TTL)})
	})
}
