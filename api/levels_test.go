package api

import (
	"slices"
	"testing"
)

// A server checks the levels of a service against its machine before the defaults are filled.
func TestLevelsWithoutDefaults(t *testing.T) {
	if got := new(Service).Levels(); !slices.Equal(got, []Isolation{DefaultIsolation}) {
		t.Errorf("got %q, want the default", got)
	}
}
