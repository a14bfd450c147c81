package agent

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

// TestEphemeralMarks: which data do not persist outlives ten, and what is condemned stays so until
// it has been removed.
func TestEphemeralMarks(t *testing.T) {
	dir := t.TempDir()
	e, err := openEphemeralMarks(dir)
	if err != nil {
		t.Fatal(err)
	}
	ref4, ref5 := api.Ref{Service: "web", ID: "four"}, api.Ref{Service: "web", ID: "five"}
	if err := errors.Join(
		e.marked.set(ref1, true),
		e.marked.set(ref2, true), e.marked.set(ref2, false),
		e.marked.set(ref3, false),
		e.marked.set(ref4, true), e.condemned.set(ref4, true), e.marked.set(ref4, false), e.marked.set(ref4, true),
		e.condemned.set(ref5, true), e.removed(ref5),
	); err != nil {
		t.Fatal(err)
	}
	want := map[api.Ref]bool{ref1: true, ref4: true}
	for range 2 {
		if got := e.list(); !maps.Equal(got, want) || e.condemned.has(ref1) || !e.condemned.has(ref4) {
			t.Errorf("marked %v, want %v; condemned %v", got, want, e.condemned.list())
		}
		if e, err = openEphemeralMarks(dir); err != nil {
			t.Fatal(err)
		}
	}
	// The released version has one of the two marks, or for a moment both.
	if err := os.Remove(filepath.Join(dir, "ephemeral", ref4.String())); err != nil {
		t.Fatal(err)
	}
	if e, err = openEphemeralMarks(dir); err != nil || !e.condemned.has(ref4) || !e.any(ref4) {
		t.Errorf("condemned: %t, %v", e.condemned.has(ref4), err)
	}
}
