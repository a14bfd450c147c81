// Package voters decides which members of a cluster vote, and which one leads next. It is
// pure: the members as the leader sees them go in, and one change comes out. DESIGN.md of
// package consensus says what it aims at.
package voters

import (
	"cmp"
	"slices"
)

// maxVoters is how many servers vote at most: with five, two may fail.
const maxVoters = 5

// Health is what the leader thinks of a member.
type Health int

// From the worst to the best.
const (
	Dead     Health = iota // has not answered for long, or is known to be down
	Doubtful               // has not answered lately: nothing is decided about it
	Healthy
)

// Member is a server as the leader sees it.
type Member struct {
	ID      string
	Voter   bool
	Leader  bool
	Health  Health
	Current bool // has nearly the whole log
	Stable  bool // has been healthy for a while
	Leaving bool // is being drained: no reason to give it a vote
	Barred  bool // must not vote, as its owner wants
	Near    bool // is in the leader's region, which has a name
	LastLog uint64
}

// mayBeGivenVote reports whether a member is fit for a vote.
func (m *Member) mayBeGivenVote() bool {
	return m.Health == Healthy && m.Current && m.Stable && !m.Leaving && !m.Barred
}

// enoughNear is how many healthy servers the leader's region must have for the votes to stay
// there: a change then waits for no distant server.
const enoughNear = 3

// BarDistant returns the members with those barred that are not in the leader's region, if that
// has enough.
func BarDistant(members []Member) []Member {
	near := 0
	for _, m := range members {
		if m.Near && !m.Barred && (m.mayBeGivenVote() || m.Voter && m.Health == Healthy) {
			near++
		}
	}
	if near < enoughNear {
		return members
	}
	members = slices.Clone(members)
	for i := range members {
		members[i].Barred = members[i].Barred || !members[i].Near
	}
	return members
}

// Change gives one member a vote or takes one away.
type Change struct {
	ID   string
	Vote bool
}

// NextChange returns the next step, if any, towards the best set of voters: an odd number of
// them, all healthy, at most five, in the leader's region if that has enough. The tests show
// over random clusters that no step costs the quorum, that the steps end, and where.
//
// Two servers get one vote, not two: with two, the death of either would stop both.
func NextChange(members []Member) (Change, bool) {
	members = BarDistant(members)
	c := count(members)
	switch {
	case c.healthy < Quorum(c.voters):
		return Change{}, false // the change would not be committed
	case c.doubtful > 0:
		return Change{}, false // it is about to be healthy or dead
	}
	wanted := c.healthy - c.barred
	goal := oddUpTo(wanted + c.candidates)
	if c.barred == 0 && c.voters%2 == 1 && c.voters <= maxVoters && tolerance(c.voters, c.healthy) >= tolerance(goal, goal) {
		return Change{}, false
	}
	// To take the vote of a dead one never makes a quorum bigger than the healthy ones.
	if dead, ok := first(members, func(m Member) bool { return m.Voter && m.Health == Dead }, compareIDs); ok {
		return Change{ID: dead}, true
	}
	if wanted < goal {
		id, _ := first(members, func(m Member) bool { return !m.Voter && m.mayBeGivenVote() }, compareLogs)
		return Change{ID: id, Vote: true}, true
	}
	if id, ok := LeastNeeded(members, ""); ok && c.voters > goal {
		return Change{ID: id}, true
	}
	return Change{}, false
}

// oddUpTo returns the greatest odd number of voters that n servers allow.
func oddUpTo(n int) int { return (min(maxVoters, n)+1)/2*2 - 1 }

// Quorum returns how many of the voters have to agree.
func Quorum(voters int) int { return voters/2 + 1 }

// tolerance is how many more voters may fail.
func tolerance(voters, healthy int) int { return healthy - Quorum(voters) }

// tally counts members by what matters for the next step.
type tally struct {
	voters, healthy, doubtful int // voters, and how many of them
	barred                    int // of the healthy: their votes are for others, if they don't lead
	candidates                int // for a vote
}

func count(members []Member) (c tally) {
	for _, m := range members {
		if !m.Voter {
			if m.mayBeGivenVote() {
				c.candidates++
			}
			continue
		}
		c.voters++
		switch m.Health {
		case Healthy:
			c.healthy++
			if m.Barred && !m.Leader {
				c.barred++
			}
		case Doubtful:
			c.doubtful++
		}
	}
	return c
}

// Count returns how many members vote, and how many of those are healthy.
func Count(members []Member) (voters, healthy int) {
	c := count(members)
	return c.voters, c.healthy
}

// LeastNeeded returns the voter that can be spared the most; never the leader, nor the one
// to keep.
func LeastNeeded(members []Member, keep string) (id string, ok bool) {
	return first(members, func(m Member) bool { return m.Voter && !m.Leader && m.ID != keep },
		func(a, b Member) int {
			return cmp.Or(cmp.Compare(a.Health, b.Health), falseFirst(b.Barred, a.Barred), falseFirst(b.Leaving, a.Leaving),
				cmp.Compare(a.LastLog, b.LastLog), compareIDs(b, a))
		})
}

// Heir returns the voter that should lead next.
func Heir(members []Member) (id string, ok bool) {
	return first(members, func(m Member) bool { return m.Voter && !m.Leader && m.Health == Healthy }, compareHeirs)
}

// HeirWithoutVote returns the member that could lead if it had a vote.
func HeirWithoutVote(members []Member) (id string, ok bool) {
	return first(members, func(m Member) bool { return !m.Voter && m.Health == Healthy && m.Current && !m.Barred }, compareHeirs)
}

func compareHeirs(a, b Member) int {
	return cmp.Or(falseFirst(a.Barred, b.Barred), falseFirst(a.Leaving, b.Leaving), compareLogs(a, b))
}

// compareLogs puts who has most of the log first.
func compareLogs(a, b Member) int {
	return cmp.Or(cmp.Compare(b.LastLog, a.LastLog), compareIDs(a, b))
}

func compareIDs(a, b Member) int { return cmp.Compare(a.ID, b.ID) }

func falseFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}

// first returns the first by compare of those that fit.
func first(members []Member, fits func(Member) bool, compare func(a, b Member) int) (id string, ok bool) {
	fitting := slices.DeleteFunc(slices.Clone(members), func(m Member) bool { return !fits(m) })
	if len(fitting) == 0 {
		return "", false
	}
	return slices.MinFunc(fitting, compare).ID, true
}
