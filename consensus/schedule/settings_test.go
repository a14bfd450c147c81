package schedule

import (
	"fmt"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

func ownLimit(mib int) func(*api.Instance) {
	return func(i *api.Instance) { i.Settings = &api.Settings{MemoryLimit: api.Size(mib) << 20} }
}

func TestOwnLimitsCount(t *testing.T) {
	w := newWorld()
	w.node("n1", memory(1000))
	w.node("n2", memory(1000))
	w.node("n3", func(n *api.Node) { n.Lacks = map[string]string{"memory_limit": "no cgroups"} })
	w.service("app")
	w.add("app:placed", on("n1"), ownLimit(900))
	w.add("app:large", ownLimit(800))
	w.add("app:toomuch", ownLimit(300))
	w.add("app:plain")
	if got, want := where(w.plan(start)), "app:large=n2 app:plain=n3"; got != want {
		t.Errorf("placed %s, want %s", got, want)
	}
}

// By load alone all instances would go to the large node.
func TestOwnLimitsAreSpreadTogether(t *testing.T) {
	w := newWorld()
	w.node("n1", memory(1<<20), func(n *api.Node) { n.Capacity.CPUs = 512 })
	w.node("n2")
	w.node("n3")
	w.service("app", limit(50))
	for n := range 6 {
		w.add(fmt.Sprint("app:t", n), ownLimit(10*n))
	}
	count := map[string]int{}
	for _, p := range w.plan(start) {
		count[p.Node]++
	}
	if count["n1"] != 2 || count["n2"] != 2 || count["n3"] != 2 {
		t.Errorf("placed %v, want two on each node", count)
	}
}
