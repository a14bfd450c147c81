package schedule

import (
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

func TestMoveOne(t *testing.T) {
	w := newWorld()
	w.node("here")
	w.node("free")
	w.node("tiny", memory(10))
	w.node("shut", eligibility(api.EligibilityCordoned))
	w.node("lost", dead)
	w.service("app", persist, limit(100))
	w.add("app:a", on("here"))
	w.add("app:pinned", on("here"), pin("here"))
	w.add("app:moving", on("here"), func(i *api.Instance) { i.DataNode = "shut" })
	w.add("app:lost", on("lost"))
	w.add("app:new")
	for _, c := range []struct{ ref, to, refusal string }{
		{"app:a", "", ""},
		{"app:a", "free", ""},
		{"app:a", "tiny", "(memory)"},
		{"app:a", "shut", "(cordoned)"},
		{"app:a", "lost", "(down)"},
		{"app:pinned", "free", "pinned"},
		{"app:moving", "free", "still moving"},
		{"app:lost", "free", "is down"},
		{"app:new", "free", "on no node"},
	} {
		p, err := Move(w, w.get(c.ref), c.to)
		if c.refusal == "" && (err != nil || p.Ref.String() != c.ref || p.Node != "free" || p.KeepPrevious) ||
			c.refusal != "" && (api.CodeOf(err) != api.CodeConflict || !strings.Contains(err.Error(), c.refusal)) {
			t.Errorf("%v: got %+v, %v", c, p, err)
		}
	}
}
