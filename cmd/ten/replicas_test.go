package main

import (
	"bytes"
	"context"
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

// TestDataAtStake: the instance has its data on "owner" and a replica on "holder".
func TestDataAtStake(t *testing.T) {
	for _, c := range []struct {
		removed, other string
		status         api.NodeStatus
		lost, risked   int
	}{
		{"owner", "holder", api.NodeUp, 0, 0},
		{"owner", "holder", api.NodeDown, 0, 1},
		{"holder", "owner", api.NodeDown, 0, 1},
		{"holder", "third", api.NodeUp, 1, 0},
		{"owner", "third", api.NodeUp, 1, 0},
		{"third", "owner", api.NodeDown, 0, 0},
	} {
		var at dataAtStake
		others := []*api.Member{{Node: api.Node{ID: c.other, Status: c.status}}}
		at.add(&api.Instance{Node: "third", DataNode: "owner"}, &api.Replica{Nodes: []string{"holder"}}, c.removed, others)
		if len(at.lost) != c.lost || len(at.risked) != c.risked {
			t.Errorf("%+v: got %+v", c, at)
		}
	}
}

func TestNoLeaderIsNotWell(t *testing.T) {
	var out bytes.Buffer
	a := newWorld(t).app(&out, &out)
	a.aged = true
	if a.noteWell(nil, 2); strings.Contains(out.String(), "all is well") {
		t.Error(out.String())
	}
}

func TestInterruptedMove(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, stderr, _ := newWorld(t).run(ctx, "migrate", "notes:alice"); !strings.Contains(stderr, "interrupted: the move") {
		t.Error(stderr)
	}
}
