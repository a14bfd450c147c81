package voters

import (
	"fmt"
	"testing"

	"pgregory.net/rapid"
)

var healths = []Health{Healthy, Healthy, Healthy, Healthy, Healthy, Dead, Dead, Doubtful}

// drawMembers draws a cluster whose leader is healthy.
func drawMembers(t *rapid.T) []Member {
	n := rapid.IntRange(1, 9).Draw(t, "members")
	members := make([]Member, n)
	for i := range members {
		members[i] = Member{
			ID:      fmt.Sprintf("n%d", i),
			Voter:   rapid.Bool().Draw(t, "voter"),
			Health:  rapid.SampledFrom(healths).Draw(t, "health"),
			Current: rapid.Bool().Draw(t, "current"),
			Stable:  rapid.Bool().Draw(t, "stable"),
			Leaving: rapid.Bool().Draw(t, "leaving"),
			Barred:  rapid.IntRange(0, 4).Draw(t, "barred") == 0,
			Near:    rapid.Bool().Draw(t, "near"),
			LastLog: uint64(rapid.IntRange(0, 3).Draw(t, "log")), //nolint:gosec // small
		}
	}
	m := &members[0]
	m.Voter, m.Leader, m.Health, m.Current, m.Stable = true, true, Healthy, true, true
	if rapid.Bool().Draw(t, "regions") {
		m.Near = true
	} else { // the leader's has no name
		for i := range members {
			members[i].Near = false
		}
	}
	return members
}

// make one change of votes.
func change(members []Member, c Change) {
	for i := range members {
		if members[i].ID == c.ID {
			members[i].Voter = c.Vote
		}
	}
}

// No change costs a quorum that was there, makes a vote of a server that should have
// none, or takes the leader's. The changes end, and where they do there is an odd number
// of voters, no more than allowed, that could not stand more failures by other votes.
func TestVoterChanges(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		members := drawMembers(t)
		before := count(members)
		steps := 0
		for {
			c, ok := NextChange(members)
			if !ok {
				break
			}
			if steps++; steps > 2*len(members) {
				t.Fatalf("still changing after %d steps", steps)
			}
			for _, m := range members {
				switch {
				case m.ID != c.ID:
				case m.Voter == c.Vote:
					t.Fatalf("step %d changes nothing: %+v", steps, c)
				case m.Leader:
					t.Fatalf("step %d takes the leader's vote", steps)
				case c.Vote && (m.Health != Healthy || !m.Current || !m.Stable || m.Leaving || m.Barred):
					t.Fatalf("step %d gives %+v a vote", steps, m)
				}
			}
			change(members, c)
			if now := count(members); now.healthy < Quorum(now.voters) {
				t.Fatalf("step %d costs the quorum: %d voters, %d healthy", steps, now.voters, now.healthy)
			}
		}
		after := count(BarDistant(members))
		if before.healthy < Quorum(before.voters) || before.doubtful > 0 {
			if steps > 0 {
				t.Fatalf("%d changes without a quorum, or in doubt", steps)
			}
			return
		}
		if after.barred > 0 {
			t.Fatalf("ended with %d voters that should have no vote", after.barred)
		}
		goal := min(maxVoters, after.healthy+after.candidates)
		if goal%2 == 0 {
			goal--
		}
		if after.voters%2 == 0 || after.voters > maxVoters {
			t.Fatalf("ended with %d voters", after.voters)
		}
		if tolerance(after.voters, after.healthy) < tolerance(goal, goal) {
			t.Fatalf("ended with %d voters of which %d are healthy, where %d healthy ones are possible", after.voters, after.healthy, goal)
		}
	})
}

// The cases that people ask about.
func TestVotersOfClusters(t *testing.T) {
	const healthy, dead = Healthy, Dead
	type kind struct {
		voter  bool
		health Health
	}
	v, s, d, ds := kind{true, healthy}, kind{false, healthy}, kind{true, dead}, kind{false, dead}
	for name, test := range map[string]struct {
		members []kind
		want    int // voters at the end
		steps   int
	}{
		"one":                                 {[]kind{v}, 1, 0},
		"two: one vote":                       {[]kind{v, s}, 1, 0},
		"three":                               {[]kind{v, s, s}, 3, 2},
		"four":                                {[]kind{v, v, v, s}, 3, 0},
		"five":                                {[]kind{v, v, v, s, s}, 5, 2},
		"six":                                 {[]kind{v, v, v, v, v, s}, 5, 0},
		"a dead one of three stays":           {[]kind{v, v, d}, 3, 0},
		"and is replaced if it can be":        {[]kind{v, v, d, s}, 3, 2},
		"a dead one of five stays":            {[]kind{v, v, v, v, d}, 5, 0},
		"two of five leave three":             {[]kind{v, v, v, d, d}, 3, 2},
		"two of five are replaced":            {[]kind{v, v, v, d, d, s, s}, 5, 4},
		"no quorum, no change":                {[]kind{v, d, d, s, s}, 3, 0},
		"a dead spare is no matter":           {[]kind{v, v, v, ds}, 3, 0},
		"two voters become one":               {[]kind{v, v}, 1, 1},
		"three of two voters and a candidate": {[]kind{v, v, s}, 3, 1},
		"seven voters become five":            {[]kind{v, v, v, v, v, v, v}, 5, 2},
	} {
		var members []Member
		for i, k := range test.members {
			members = append(members, Member{
				ID: fmt.Sprintf("n%d", i), Voter: k.voter, Leader: i == 0, Health: k.health, Current: true, Stable: true,
			})
		}
		steps := 0
		for c, ok := NextChange(members); ok && steps < 20; c, ok = NextChange(members) {
			change(members, c)
			steps++
		}
		if got := count(members).voters; got != test.want || steps != test.steps {
			t.Errorf("%s: got %d voters after %d steps, want %d after %d", name, got, steps, test.want, test.steps)
		}
	}
}

// Votes stay in the leader's region while that has three healthy servers, and come back to it.
func TestVotersAreNear(t *testing.T) {
	members := make([]Member, 7)
	for i := range members {
		members[i] = Member{
			ID: fmt.Sprintf("n%d", i), Voter: i%2 == 0, Leader: i == 0,
			Health: Healthy, Current: true, Stable: true, Near: i < 3,
		}
	}
	endsWith := func(what, want string) {
		t.Helper()
		for c, ok := NextChange(members); ok; c, ok = NextChange(members) {
			change(members, c)
		}
		got := ""
		for _, m := range members {
			if m.Voter {
				got += m.ID
			}
		}
		if got != want {
			t.Errorf("%s: %s vote, want %s", what, got, want)
		}
	}
	endsWith("three near, four distant", "n0n1n2")
	members[1].Health = Dead
	endsWith("a near one dies", "n0n2n3n4n5")
	members[1].Health = Healthy
	endsWith("it is back", "n0n1n2")
	members[2].Barred = true
	endsWith("one is told not to vote", "n0n1n3n4n5")
}
