package node

import (
	"slices"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

func TestANodeThatIsBehindCountsForNoQuorum(t *testing.T) {
	roles := map[string]api.MemberRole{"a": api.MemberLeader, "b": api.MemberVoter, "c": api.MemberVoter, "d": api.MemberNonvoter}
	for _, c := range []struct {
		third      api.Node
		lose, want string
	}{
		{api.Node{}, "a", ""},
		{api.Node{Behind: noRoom}, "a", "there would be no quorum: 1 of 3 votes would remain (three is behind)"},
		{api.Node{Status: api.NodeDown}, "a", "there would be no quorum: 1 of 3 votes would remain (three is not up)"},
		{api.Node{Behind: noRoom}, "c", ""},
		{api.Node{Behind: noRoom}, "d", ""},
	} {
		c.third.ID, c.third.Name = "c", "three"
		if got := noQuorum(slices.Values([]*api.Node{{ID: "a"}, {ID: "b"}, &c.third, {ID: "d"}}), roles, []string{c.lose}); got != c.want {
			t.Errorf("without %s: got %q, want %q", c.lose, got, c.want)
		}
	}
	plan := withoutQuorum(api.PlanResult{Changes: []api.Decision{{From: "a", Node: "b"}, {From: "d", Node: "b"}, {From: "a", Node: "a", Waits: true}}}, "why", []string{"a"})
	if d := plan.Changes; plan.NoQuorum != "why" || d[0].Node != "" || d[0].Reason != "why" || d[1].Node != "d" || d[2].Node != "a" {
		t.Errorf("got %+v", plan)
	}
}
