package node

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
)

// withFullDisks is a view in which some more nodes are behind.
type withFullDisks struct {
	*state.View
	full map[string]bool // by id
}

// Nodes implements schedule.View.
func (v withFullDisks) Nodes() iter.Seq[*api.Node] {
	return func(yield func(*api.Node) bool) {
		for n := range v.View.Nodes() {
			if v.full[n.ID] {
				n = n.Clone()
				n.Behind = noRoom
			}
			if !yield(n) {
				return
			}
		}
	}
}

// checkDisks asks this node and the given ones whether their disks are full. The leader needs some
// seconds to note that, and a full node never reads it in its own state.
func (n *Node) checkDisks(ctx context.Context, v *state.View, ids ...string) withFullDisks {
	ctx, cancel := context.WithTimeout(ctx, statusWait)
	defer cancel()
	self := n.consensus.ID()
	full := map[string]bool{self: n.consensus.DiskFull()}
	for _, id := range ids {
		if other, ok := v.Node(id); ok && id != self && other.Reachable() {
			pong, err := n.peers.Client.Ping(ctx, id)
			full[id] = err == nil && pong.DiskFull
		}
	}
	return withFullDisks{v, full}
}

// noQuorum says why nothing could be changed after the loss of some nodes; "" if enough votes remain.
// A node that is behind may be unable to store a change, so its vote does not count.
func noQuorum(nodes iter.Seq[*api.Node], roles map[string]api.MemberRole, lost []string) string {
	voters, left := 0, 0
	var absent []string
	for n := range nodes {
		if !roles[n.ID].Votes() {
			continue
		}
		switch voters++; {
		case slices.Contains(lost, n.ID):
		case !n.Reachable():
			absent = append(absent, n.Name+" is not up")
		case n.Behind != "":
			absent = append(absent, n.Name+" is behind")
		default:
			left++
		}
	}
	if voters == 0 || left > voters/2 {
		return ""
	}
	why := fmt.Sprintf("there would be no quorum: %d of %d votes would remain", left, voters)
	if len(absent) > 0 {
		why += " (" + strings.Join(absent, ", ") + ")"
	}
	return why
}

// withoutQuorum takes back the placements of a plan, since no leader could store them.
func withoutQuorum(plan api.PlanResult, why string, lost []string) api.PlanResult {
	plan.NoQuorum = why
	for i := range plan.Changes {
		d := &plan.Changes[i]
		if d.Node == "" || d.Node == d.From {
			continue
		}
		if d.Node, d.Reason, d.Excluded = d.From, why, nil; slices.Contains(lost, d.From) {
			d.Node = ""
		}
	}
	return plan
}
