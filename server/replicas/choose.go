package replicas

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"slices"

	"github.com/tenement-fleet/tenement/api"
)

// choose returns up to want candidates for the replicas of an instance on owner. It prefers, in this
// order: a node that is not drained, a zone without a copy, a present holder, a node that is not
// cordoned. A hash decides the rest, so the instances of a lost node spread over all others.
func choose(r *api.Replica, want int, owner *api.Node, candidates []*api.Node) (chosen []*api.Node) {
	taken := func(n *api.Node) bool {
		near := func(o *api.Node) bool { return o.Region == n.Region && o.Zone == n.Zone }
		return near(owner) || slices.ContainsFunc(chosen, near)
	}
	flaws := func(n *api.Node) (sum int) {
		for _, has := range []bool{
			n.Eligibility == api.EligibilityDraining, taken(n), !slices.Contains(r.Nodes, n.ID), n.Eligibility == api.EligibilityCordoned,
		} {
			if sum *= 2; has {
				sum++
			}
		}
		return sum
	}
	lot := func(n *api.Node) []byte {
		sum := sha256.Sum256([]byte(r.Ref().String() + " " + n.ID))
		return sum[:]
	}
	for left := slices.Clone(candidates); len(chosen) < want && len(left) > 0; {
		best := slices.MinFunc(left, func(a, b *api.Node) int {
			if c := cmp.Compare(flaws(a), flaws(b)); c != 0 {
				return c
			}
			return bytes.Compare(lot(a), lot(b))
		})
		chosen = append(chosen, best)
		left = slices.DeleteFunc(left, func(n *api.Node) bool { return n == best })
	}
	return chosen
}

// misplaced reports whether a record lacks one of the chosen nodes, or has too many.
func misplaced(r *api.Replica, want int, chosen []*api.Node) bool {
	return len(r.Nodes) > want || slices.ContainsFunc(chosen, func(n *api.Node) bool {
		return n.Reachable() && !slices.Contains(r.Nodes, n.ID)
	})
}
