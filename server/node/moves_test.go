package node

import (
	"testing"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
)

func TestCalledOff(t *testing.T) {
	v := moved(t).View() // on n2 in generation 2
	for name, c := range map[string]struct {
		to         string
		generation uint64
		copy, want api.Code
	}{
		"copied":            {"n3", 3, "", ""},
		"an older peer":     {"n3", 3, api.CodeNotFound, ""},
		"no room":           {"n3", 3, api.CodeDiskFull, api.CodeConflict},
		"cut off":           {"n3", 3, api.CodeUnavailable, api.CodeUnavailable},
		"failed over":       {"n3", 2, api.CodeUnavailable, api.CodeConflict},
		"failed over there": {"n2", 2, api.CodeUnavailable, api.CodeConflict},
		"already there":     {"n2", 2, "", ""},
	} {
		var copyErr error
		if c.copy != "" {
			copyErr = api.Errorf(c.copy, "no")
		}
		if err := calledOff(v, state.Placement{Ref: refOne, Node: c.to, Generation: c.generation}, copyErr); api.CodeOf(err) != c.want {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}

func TestABegunMoveIsNotRepeated(t *testing.T) {
	h := moved(t)
	h.down(t, 0)
	if _, err := arrived(h.View(), state.Placement{Ref: refOne, Node: "n2", Generation: 2}); api.CodeOf(err) != api.CodeConflict {
		t.Errorf("got %v with the code %q", err, api.CodeOf(err))
	}
}
