package main

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

func TestRestoreSaysHowItEnds(t *testing.T) {
	alice := api.Ref{Service: "notes", ID: "alice"}
	for name, c := range map[string]struct {
		interrupt bool             // during the request
		after     api.BackupStatus // the request
		want      string
		code      int
	}{
		"restored":          {want: "warning: notes:alice has 1KiB in this backup, but had 1MiB at 2026-01-02T12:00:00"},
		"interrupted early": {true, api.BackupStatus{}, "interrupted: the restore has not begun", exitInterrupted},
		"interrupted late":  {true, api.BackupStatus{RestoredAt: noon}, "interrupted: the restore has begun", exitInterrupted},
		"damaged":           {false, api.BackupStatus{Restoring: 1, Stuck: []api.Ref{alice}}, "restore notes:alice: the backup is damaged", exitFailed},
		"called off":        {false, api.BackupStatus{CancelledAt: noon}, "--cancel' was run", exitFailed},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithCancelCause(t.Context())
			defer cancel(nil)
			var status atomic.Pointer[api.BackupStatus]
			status.Store(new(api.BackupStatus))
			mux := http.NewServeMux()
			mux.HandleFunc("GET /api/backup", func(w http.ResponseWriter, _ *http.Request) { answer(w, api.BackupPlan{Status: *status.Load()}) })
			mux.HandleFunc("POST /api/restore", func(w http.ResponseWriter, r *http.Request) {
				var req api.RestoreRequest
				if _ = json.NewDecoder(r.Body).Decode(&req); !req.DryRun {
					if status.Store(&c.after); c.interrupt {
						cancel(&signalError{os.Interrupt})
						<-r.Context().Done()
					}
				}
				answer(w, api.RestoreResult{Time: noon, Shrunk: []api.ShrunkBackup{{Instance: alice.String(), Size: 1 << 10, EarlierAt: noon, EarlierSize: 1 << 20}}})
			})
			server, w := httptest.NewServer(mux), newWorld(t)
			defer server.Close()
			w.env["TENEMENT_SERVER"] = server.URL
			if _, stderr, code := w.run(ctx, "restore", "--yes"); code != c.code || !strings.Contains(stderr, c.want) {
				t.Errorf("got exit %d and %q, want %d and %q", code, stderr, c.code, c.want)
			}
		})
	}
}
