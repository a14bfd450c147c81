package agent

import (
	"slices"
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

func (n *deployNode) wantSnapshots(want ...string) {
	n.t.Helper()
	all, err := n.store.Snapshots(ref1)
	n.must(err)
	var got []string
	for _, s := range all {
		got = append(got, strings.TrimPrefix(s.Name, "ten-before-revision-"))
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		n.t.Fatalf("snapshots before %v, want %v", got, want)
	}
}

func TestSnapshotOutlastsLaterRevisions(t *testing.T) {
	n, v1 := onFirst(t)
	v2 := n.version(2)
	n.serves(v2)
	n.shell(Task{Ref: ref1}, "printf w >> $HOME/db")
	n.serves(v1)
	n.serves(v2)
	n.wantSnapshots("2", "2-2")

	n.restart()
	n.serves(n.version(3, func(s *api.Service) { s.Bundle, s.Env["ONLY"] = v2.Bundle, "a variable" }))
	n.serves(n.version(4))
	n.serves(n.version(5))
	n.serves(n.version(6))
	n.wantSnapshots("2", "4", "5", "6")
	n.serves(n.version(7))
	n.wantSnapshots("4", "5", "6", "7")
}
