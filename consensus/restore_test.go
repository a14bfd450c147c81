package consensus

import (
	"bytes"
	"context"
	"errors"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/state"
)

func save(t *testing.T, n *Node) []byte {
	t.Helper()
	var b bytes.Buffer
	if err := n.SaveSnapshot(t.Context(), &b); err != nil {
		t.Fatal(err)
	}
	info, err := SnapshotInspect(bytes.NewReader(b.Bytes()))
	if err != nil || info.ClusterID != n.ClusterID() || info.Node != n.ID() {
		t.Errorf("got %+v, %v", info, err)
	}
	return b.Bytes()
}

func TestSnapshotInspect(t *testing.T) {
	n := open(t, testConfig(t, t.TempDir()))
	putServices(t, n, 0, 10)
	info, err := SnapshotInspect(bytes.NewReader(save(t, n)))
	if err != nil || info.Services != 10 || info.Nodes != 1 || info.Index != n.Index() {
		t.Errorf("got %+v %v", info, err)
	}
}

func TestRestoreSnapshot(t *testing.T) {
	inFalseTime(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		putServices(t, c.leader().Node, 0, 10)
		b := save(t, c.followers()[0].Node)
		putServices(t, c.leader().Node, 10, 20)
		index := c.leader().Index()
		if err := c.followers()[0].RestoreSnapshot(t.Context(), bytes.NewReader(b), false); !errors.Is(err, ErrNotLeader) {
			t.Errorf("by a follower: got %v", err)
		}
		leader := c.leader()
		if err := leader.RestoreSnapshot(t.Context(), bytes.NewReader(b[1:]), false); api.CodeOf(err) != api.CodeInvalid {
			t.Errorf("a damaged one: got %v", err)
		}
		if err := leader.RestoreSnapshot(t.Context(), bytes.NewReader(b), false); err != nil {
			t.Fatal(err)
		}
		c.awaitEqual()
		for _, m := range c.members {
			v := m.View()
			if _, ok := v.Service("s10"); ok {
				t.Errorf("%s still has what came after the snapshot", m.cfg.Node.Name)
			}
			if _, ok := v.Service("s9"); !ok || v.Index() <= index {
				t.Errorf("%s is at index %d after %d, without what the snapshot holds: %v", m.cfg.Node.Name, v.Index(), index, !ok)
			}
			if _, ok := v.Node(m.ID()); !ok {
				t.Errorf("node %s is gone", m.cfg.Node.Name)
			}
		}
		putServices(t, c.followers()[0].Node, 30, 31)
		left, err := filepath.Glob(filepath.Join(leader.raftDir(), "restore-*"))
		if err != nil || len(left) > 0 {
			t.Errorf("left behind: %v %v", left, err)
		}
		for _, m := range c.members {
			m.kill()
		}
		for _, m := range c.members {
			m.start()
		}
		for _, m := range c.members {
			<-m.CaughtUp()
		}
		c.awaitEqual()

		foreign := open(t, testConfig(t, t.TempDir()))
		if err := foreign.RestoreSnapshot(t.Context(), bytes.NewReader(b), false); api.CodeOf(err) != api.CodeConflict {
			t.Errorf("in another cluster: got %v", err)
		}
		if err := foreign.RestoreSnapshot(t.Context(), bytes.NewReader(b), true); err != nil {
			t.Error(err)
		}
		if _, ok := foreign.View().Service("s9"); !ok || foreign.View().ClusterID() != foreign.ClusterID() {
			t.Error("by force, in another cluster: it is not this cluster's state")
		}
	})
}

// Whoever has a snapshot restored may be gone before it is: nothing is left to be done then.
func TestRestoreIsOneStep(t *testing.T) {
	other := open(t, testConfig(t, t.TempDir()))
	putServices(t, other, 0, 1)
	b := save(t, other)
	n := open(t, testConfig(t, t.TempDir())) // of the same name
	ctx, cancel := context.WithCancel(t.Context())
	changed := n.View().Changed()
	var waits sync.WaitGroup
	waits.Go(func() { <-changed; cancel() })
	err := n.RestoreSnapshot(ctx, bytes.NewReader(b), true)
	if err != nil && !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	waits.Wait()
	v := n.View()
	if _, ok := v.Service("s0"); !ok {
		t.Error("the state is not that of the snapshot")
	}
	if self, ok := v.Node(n.ID()); !ok || self.Name != "node-a" {
		t.Errorf("this node is not in the state: %+v", self)
	}
	if old, ok := v.Node(other.ID()); !ok || old.Status != api.NodeDown {
		t.Errorf("the node that had its name is not down: %+v", old)
	}
}

// A leader that is cut off while it restores a snapshot has another state than the cluster,
// which goes on without it.
func TestRestoreThatNobodyElseHas(t *testing.T) {
	inFalseTime(t, func(t *testing.T) {
		stops := newFatals()
		c := newTestClusterWith(t, 3, func(cfg *Config) { cfg.Fatal = stops.call })
		old := c.leader()
		putServices(t, old.Node, 0, 10)
		b := save(t, old.Node)
		putServices(t, old.Node, 10, 20)
		old.fsm.mu.Lock()
		restored := old.fsm.restored
		old.fsm.restored = func(index, term uint64) error { c.isolate(old); return restored(index, term) }
		old.fsm.mu.Unlock()
		if err := old.RestoreSnapshot(t.Context(), bytes.NewReader(b), false); err == nil {
			t.Fatal("the restore was acknowledged")
		}
		if err := stops.wait(t); !strings.Contains(err.Error(), "start again") {
			t.Errorf("it goes on, with a hole in its log: %v", err)
		}
		old.kill()
		c.isolate()
		putServices(t, c.leader().Node, 20, 30)
		again := newFatals()
		old.cfg.Fatal = again.call
		old.start()
		if err := again.wait(t); !strings.Contains(err.Error(), "move raft, node.json and secret out of") {
			t.Errorf("it follows, with another state: %v", err)
		}
	})
}

// A server that was set up anew has the name of the one before it, which the snapshot may know
// as up, or not at all.
func TestRestoreKeepsTheNodes(t *testing.T) {
	n := open(t, testConfig(t, t.TempDir()))
	old := api.Node{ID: "00000000-0000-4000-8000-000000000001", Name: "node-b", StateVersion: state.StateVersion}
	empty := save(t, n)
	if _, err := n.DescribeNode(t.Context(), old); err != nil {
		t.Fatal(err)
	}
	up := save(t, n)
	if err := n.SetNodeStatus(t.Context(), state.NodeStatus{ID: old.ID, Status: api.NodeDown, At: time.Unix(1, 0)}); err != nil {
		t.Fatal(err)
	}
	next := old
	next.ID = "00000000-0000-4000-8000-000000000002"
	if _, err := n.DescribeNode(t.Context(), next); err != nil {
		t.Fatal(err)
	}
	for name, b := range map[string][]byte{"unknown": empty, "up": up} {
		if err := n.RestoreSnapshot(t.Context(), bytes.NewReader(b), false); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		a, _ := n.View().Node(old.ID)
		b, _ := n.View().Node(next.ID)
		if a == nil || a.Reachable() || b == nil || !b.Reachable() {
			t.Errorf("%s: got %+v and %+v", name, a, b)
		}
	}
}

func TestRestoreByWhoIsCutOff(t *testing.T) {
	inFalseTime(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		old := c.leader()
		b := save(t, old.Node)
		c.isolate(old)
		if err := old.RestoreSnapshot(t.Context(), bytes.NewReader(b), false); api.CodeOf(err) != api.CodeUnavailable {
			t.Errorf("got %v", err)
		}
		if _, restores := old.fsm.position(); restores != 0 {
			t.Error("it has replaced its state")
		}
	})
}

func TestReleasedSnapshotCalls(t *testing.T) {
	n := open(t, testConfig(t, t.TempDir()))
	var b bytes.Buffer
	saved, err := n.SnapshotSave(t.Context(), &b)
	if err != nil || saved.ClusterID != n.ClusterID() || saved.Node != n.ID() {
		t.Fatalf("saved %+v, %v", saved, err)
	}
	if restored, err := n.SnapshotRestore(t.Context(), &b, false); err != nil || restored != saved {
		t.Errorf("restored %+v, %v; want %+v", restored, err, saved)
	}
}
