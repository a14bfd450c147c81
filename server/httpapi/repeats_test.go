package httpapi

import (
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

func TestWithoutRepeats(t *testing.T) {
	var lines []api.LogEntry
	for _, c := range "cabcabc" { // the end of a run, and two whole ones
		lines = append(lines, api.LogEntry{Message: string(c)})
	}
	got := ""
	for _, e := range withoutRepeats(lines) {
		got += e.Message
	}
	if got != "abc" {
		t.Errorf("got %q", got)
	}
}
