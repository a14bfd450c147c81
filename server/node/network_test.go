package node

import (
	"errors"
	"fmt"
	"net/netip"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

func TestFailedLookupOpensNoPort(t *testing.T) {
	var hosts knownHosts
	two := []*api.Node{{PeerAddress: "two.example:7000"}}
	for i, step := range []struct {
		servers      []*api.Node
		answer, want string
	}{
		{two, "192.0.2.1", "[192.0.2.1:7000]"},
		{two, "", "[192.0.2.1:7000]"},
		{two, "", "[192.0.2.1:7000]"},
		{two, "192.0.2.2", "[192.0.2.2:7000]"},
		{nil, "", "[]"},
		{two, "", "[]"}, // a removed server is forgotten
	} {
		got := hosts.ports(step.servers, func(string) ([]netip.Addr, error) {
			if step.answer == "" {
				return nil, errors.New("no answer")
			}
			return []netip.Addr{netip.MustParseAddr(step.answer)}, nil
		})
		if fmt.Sprint(got) != step.want {
			t.Errorf("step %d: got %v, want %s", i, got, step.want)
		}
	}
}
