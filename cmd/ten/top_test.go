package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

func someUsage() *api.Usage {
	return &api.Usage{
		At: noon, Silent: []string{"two"},
		Nodes: []api.NodeUsage{{ID: "n1", Name: "one", CPU: 0.5, CPUs: 2, Memory: api.GiB, MemoryTotal: 4 * api.GiB, Disk: api.GiB, DiskTotal: 10 * api.GiB}},
		Instances: []api.InstanceUsage{
			{Service: "notes", ID: "alice", Node: "n1", Disk: 9 * api.MiB, Quota: 10 * api.MiB},
			{Service: "notes", ID: "bob", Node: "n1", CPU: 0.25, Memory: 30 * api.MiB, Rate: 1.5, Traffic: api.Traffic{Requests: 40, Errors: 2}},
			{Service: "shop", ID: "a\x1b[2J", Node: "n1", Memory: api.MiB},
		},
	}
}

func TestTopInAPipe(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/api/usage" {
			refuse(w, api.Errorf(api.CodeNotFound, "no such service"))
			return
		}
		answer(w, someUsage())
	}))
	defer server.Close()
	w := newWorld(t)
	w.env["TENEMENT_SERVER"] = server.URL

	out, notes, code := w.run(t.Context(), "top", "notes")
	want := `SERVER    CPU      MEMORY        DISK  REQ/S  REQUESTS  ERRORS
one     0.5/2  1GiB (25%)  1GiB (10%)    0.0         0       0

INSTANCE     SERVER  CPU  MEMORY        DISK  REQ/S  REQUESTS  ERRORS
notes:bob    one     25%   30MiB          0B    1.5        40       2
notes:alice  one       -       -  9MiB (90%)    0.0         0       0
`
	if out != want || code != exitOK || !strings.Contains(notes, "no answer from two") {
		t.Errorf("exit %d:\n%s%s", code, out, notes)
	}
	var u api.Usage
	if out, _, _ = w.run(t.Context(), "top", "--json", "--sort", "disk"); json.Unmarshal([]byte(out), &u) != nil || u.Instances[0].ID != "alice" {
		t.Errorf("by disk: %s", out)
	}
	if _, notes, code = w.run(t.Context(), "top", "--sort", "size"); code != exitUsage || !strings.Contains(notes, "cpu, memory") {
		t.Errorf("a wrong order: exit %d, %s", code, notes)
	}
	if _, _, code = w.run(t.Context(), "top", "nope"); code != exitNotFound {
		t.Errorf("a wrong service: exit %d", code)
	}
}

func TestTopFitsTheWindow(t *testing.T) {
	s := &topScreen{order: topOrders[0], usage: someUsage(), err: errors.New("gone")}
	for i := range 50 {
		s.usage.Instances = append(s.usage.Instances, api.InstanceUsage{Service: "many", ID: fmt.Sprint(i)})
	}
	for _, size := range []api.WindowSize{{Rows: 24, Columns: 80}, {Rows: 10, Columns: 40}, {Rows: 5, Columns: 12}, {Rows: 1, Columns: 1}} {
		lines := s.lines(size, time.UTC)
		if len(lines) != int(size.Rows) {
			t.Errorf("%v: %d lines", size, len(lines))
		}
		for _, line := range lines {
			if cells(line) > int(size.Columns) || strings.Contains(line, "\x1b") {
				t.Errorf("%v: %q", size, line)
			}
		}
	}
	if !s.press('d') || !strings.HasPrefix(s.lines(api.WindowSize{Rows: 24, Columns: 80}, time.UTC)[7], "notes:alice") {
		t.Error("d does not sort by disk")
	}
	if s.press('q') || s.press(keyInterrupt) {
		t.Error("q or Ctrl-C does not end it")
	}
}
