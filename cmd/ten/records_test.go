package main

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// serveRecords answers with a record that shows the query.
func serveRecords(mux *http.ServeMux) {
	mux.HandleFunc("GET /api/history", func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Get("id") == "nobody" {
			answer(w, api.Records{Records: []api.Record{}})
			return
		}
		answer(w, api.Records{Silent: []string{"web3"}, Records: []api.Record{
			{At: noon, Kind: "changed", Service: "notes", ID: "alice", Node: "web2", Actor: "ann\x1b[2J", Text: "weight from 100 to 30"},
			{At: noon, Kind: "moved", Service: "notes", ID: "alice", Node: "web1", Text: r.URL.RawQuery},
		}})
	})
	mux.HandleFunc("GET /api/debug", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/gzip")
		w.Header().Set(api.HeaderSilent, "web3")
		_, _ = io.WriteString(w, "archive")
	})
}

func TestDebugWritesAPrivateFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "a.tar.gz")
	_, stderr, code := newWorld(t).run(t.Context(), "debug", "-o", file)
	if info, err := os.Stat(file); code != 0 || err != nil || info.Mode().Perm() != 0o600 || !strings.Contains(stderr, "no answer from web3") {
		t.Errorf("exit %d, %v, %v: %s", code, info, err, stderr)
	}
}

func FuzzParseMoment(f *testing.F) {
	for _, seed := range []string{"12h", "3d", "-1h", "22:00", "2026-03-01 22:00", "99999999999d", "d"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		got, err := parseMoment("--since", text, noon)
		if isDate := strings.Count(text, "-") >= 2; err == nil && !isDate && got.After(noon) {
			t.Errorf("%q is %s, in the future", text, got.Format(time.RFC3339))
		}
	})
}
