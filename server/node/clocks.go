package node

import (
	"fmt"
	"slices"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/server/peering"
)

// clockLimit is by how much two clocks may differ before people are told.
const clockLimit = 5 * time.Second

// reading compares a node's clock with this node's.
type reading struct {
	node  *api.Member
	ahead time.Duration
	give  time.Duration // the uncertainty: half the round trip
}

// readClock makes a reading from a probe's answer, and the times at which it left and returned.
func readClock(node *api.Member, pong peering.Pong, asked, answered time.Time) reading {
	half := answered.Sub(asked) / 2
	return reading{node: node, ahead: pong.Time.Sub(asked.Add(half)), give: half}
}

// markWrongClocks sets ClockFault on the nodes whose clocks differ from most others. The mark is for
// people only. No decision may depend on it.
func markWrongClocks(all []reading) {
	for _, one := range all {
		var others []time.Duration
		far := 0
		for _, other := range all {
			if other.node == one.node {
				continue
			}
			others = append(others, one.ahead-other.ahead)
			if (one.ahead-other.ahead).Abs()-one.give-other.give > clockLimit {
				far++
			}
		}
		if 2*far <= len(others) {
			continue
		}
		slices.Sort(others)
		by, how := others[len(others)/2], "ahead of"
		if by < 0 {
			by, how = -by, "behind"
		}
		whose := "those of most other servers"
		if len(others) == 1 {
			whose = "that of the other server, or that one is wrong"
		}
		one.node.ClockFault = fmt.Sprintf("its clock is %s %s %s: times such as SINCE are off by that; have NTP set it", by.Round(time.Second), how, whose)
	}
}
