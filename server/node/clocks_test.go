package node

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/server/peering"
)

// TestFindWrongClocks: the clock is named that most others contradict, however long answers take.
func TestFindWrongClocks(t *testing.T) {
	begun := time.Now()
	for _, c := range []struct {
		name  string
		ahead []time.Duration // the first is of the node that asks
		trip  time.Duration
		wrong []string // what is said of whom
	}{
		{"one server", []time.Duration{0}, 0, []string{""}},
		{"all right", []time.Duration{0, 2 * time.Second, -2 * time.Second}, 0, []string{"", "", ""}},
		{"another's", []time.Duration{0, time.Second, time.Minute}, 0, []string{"", "", "1m0s ahead of"}},
		{"the one that asks", []time.Duration{0, time.Minute, time.Minute}, 0, []string{"1m0s behind", "", ""}},
		{"of two", []time.Duration{0, time.Hour}, 0, []string{"or that one", "1h0m0s ahead of"}},
		{"nobody agrees", []time.Duration{0, time.Hour, 2 * time.Hour}, 0, []string{"behind", "its clock", "ahead"}},
		{"a slow answer", []time.Duration{0, 5500 * time.Millisecond}, 2 * time.Second, []string{"", ""}},
	} {
		nodes := make([]api.Member, len(c.ahead))
		var all []reading
		for i, ahead := range c.ahead {
			all = append(all, readClock(&nodes[i], peering.Pong{Time: begun.Add(c.trip/2 + ahead)}, begun, begun.Add(c.trip)))
		}
		slices.Reverse(all) // answers come in any order
		markWrongClocks(all)
		for i, want := range c.wrong {
			if got := nodes[i].ClockFault; (got == "") != (want == "") || !strings.Contains(got, want) {
				t.Errorf("%s: of clock %d is said %q, want %q", c.name, i, got, want)
			}
		}
	}
}
