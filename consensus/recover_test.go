package consensus

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/disk"
)

func TestRecover(t *testing.T) {
	inFalseTime(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		f := c.followers()[0]
		putServices(t, f.Node, 0, 10)
		if err := f.raft.Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
		putServices(t, f.Node, 10, 20)
		c.awaitEqual()
		index, clusterID, id := f.Index(), f.ClusterID(), f.ID()
		if _, err := RecoverPreview(f.cfg.Dir); api.CodeOf(err) != api.CodeConflict || !strings.Contains(err.Error(), "is ten already running") {
			t.Errorf("while it runs: got %v", err)
		}
		for _, m := range c.members {
			m.kill()
		}
		for range 2 { // a preview changes nothing
			r, err := RecoverPreview(f.cfg.Dir)
			if err != nil || len(r.Before) != 3 || len(r.After) != 1 || r.After[0].ID != id || r.Index != index || r.ClusterID != clusterID || r.Snapshot == 0 || r.Backup != "" {
				t.Fatalf("got %+v %v", r, err)
			}
		}
		r, err := Recover(f.cfg.Dir, RecoverOptions{Now: func() time.Time { return time.Unix(0, 0) }})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := os.Stat(filepath.Join(r.Backup, disk.LogName)); err != nil {
			t.Error(err)
		}
		if who, err := Identify(f.cfg.Dir); err != nil || len(who.Gone) != 2 || slices.Contains(who.Gone, id) {
			t.Errorf("it says that without it %v, %v", who.Gone, err)
		}
		c.members = []*member{f}
		f.start()
		if !f.IsLeader() || f.Index() < index || f.ClusterID() != clusterID || len(f.Members()) != 1 {
			t.Errorf("got index %d, want %d; members %+v", f.Index(), index, f.Members())
		}
		if _, ok := f.View().Service("s19"); !ok {
			t.Error("it has lost a write")
		}
		putServices(t, f.Node, 20, 21)
		// And it can grow again.
		m := c.add("node-9")
		m.cfg.Join = c.joining(m)
		m.start()
		c.awaitEqual()
	})
}

func TestRecoverRefuses(t *testing.T) {
	if _, err := Recover(t.TempDir(), RecoverOptions{}); err == nil || !strings.Contains(err.Error(), "look for a log") {
		t.Errorf("an empty directory: got %v", err)
	}
	dir := t.TempDir()
	n := open(t, testConfig(t, dir))
	putServices(t, n, 0, 3)
	closeNode(t, n)
	flipLogs(t, dir)
	if _, err := Recover(dir, RecoverOptions{}); err == nil || !strings.Contains(err.Error(), "its checksum is wrong") {
		t.Errorf("a damaged log: got %v", err)
	}
}
