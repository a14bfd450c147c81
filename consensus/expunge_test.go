package consensus

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/consensus/disk"
	"github.com/tenement-fleet/tenement/consensus/state"
)

// found returns the files below dir that hold the text.
func found(t *testing.T, dir, text string) (out []string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		b, err := os.ReadFile(path) //nolint:gosec // a test's directory
		if strings.Contains(string(b), text) {
			out = append(out, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// rotateIn takes the state through a rotation, and returns how the new secret looks in files.
func rotateIn(t *testing.T, n *Node, between func() *Node) string {
	t.Helper()
	sealed := []byte("the new secret, sealed with the old one")
	for _, s := range []state.PutSecret{
		{Phase: api.SecretInstall, Sealed: sealed, IDs: []string{"old", "new"}},
		{Phase: api.SecretUse, Sealed: sealed, IDs: []string{"new", "old"}},
		{Phase: api.SecretRemove, IDs: []string{"new"}},
	} {
		if s.Phase == api.SecretRemove {
			n = between()
		}
		if _, err := n.PutSecret(t.Context(), s); err != nil {
			t.Fatal(err)
		}
	}
	return base64.StdEncoding.EncodeToString(sealed)
}

func TestExpunge(t *testing.T) {
	dir := t.TempDir()
	n := open(t, testConfig(t, dir))
	putServices(t, n, 0, 5)
	snapshot := func() {
		if err := n.raft.Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
	}
	var saved bytes.Buffer
	needle := rotateIn(t, n, func() *Node {
		snapshot()
		if err := n.SaveSnapshot(t.Context(), &saved); err != nil {
			t.Fatal(err)
		}
		closeNode(t, n) // its cluster is recovered while the secret is being replaced
		if _, err := Recover(dir, RecoverOptions{}); err != nil {
			t.Fatal(err)
		}
		n = open(t, testConfig(t, dir))
		snapshot()
		return n
	})
	if strings.Contains(saved.String(), needle) {
		t.Error("a snapshot for users holds it")
	}
	putServices(t, n, 5, 10)
	if in := found(t, dir, needle); len(in) < 4 { // log, snapshot, and the copies of both
		t.Fatalf("before: only %v hold it", in)
	}
	index, hash := n.Index(), n.View().Hash()
	if err := n.Expunge(t.Context(), 7); err != nil {
		t.Fatal(err)
	}
	if in := found(t, dir, needle); len(in) > 0 {
		t.Errorf("%v hold what was expunged", in)
	}
	if n.Index() != index || n.View().Hash() != hash {
		t.Error("the state has changed")
	}
	putServices(t, n, 10, 12)
	index, hash = n.Index(), n.View().Hash()
	closeNode(t, n)

	n = open(t, testConfig(t, dir))
	if n.Index() != index || n.View().Hash() != hash {
		t.Errorf("after a start: index %d, want %d, or another state", n.Index(), index)
	}
	first, _ := n.disk.FirstIndex()
	putServices(t, n, 12, 14)
	if err := n.Expunge(t.Context(), 7); err != nil {
		t.Fatal(err)
	}
	if again, _ := n.disk.FirstIndex(); again != first {
		t.Error("it was done twice for one mark")
	}
	if err := n.Expunge(t.Context(), 8); err != nil {
		t.Fatal(err)
	}
	if again, _ := n.disk.FirstIndex(); again <= first {
		t.Error("it was not done for the next mark")
	}
}

// A copy from before the rotation holds nothing of it, and may still be wanted.
func TestExpungeKeepsOtherBackups(t *testing.T) {
	dir := t.TempDir()
	n := open(t, testConfig(t, dir))
	putServices(t, n, 0, 2)
	closeNode(t, n)
	r, err := Recover(dir, RecoverOptions{})
	if err != nil {
		t.Fatal(err)
	}
	n = open(t, testConfig(t, dir))
	rotateIn(t, n, func() *Node { return n })
	if err := n.Expunge(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(filepath.Join(r.Backup, disk.LogName)); err != nil {
		t.Error(err)
	}
}

// What is acknowledged while the log's file is written anew is in the new one.
func TestWritesWhileExpunging(t *testing.T) {
	c := newTestCluster(t, 3)
	var writing sync.WaitGroup
	done := make(chan struct{})
	written := make([][]string, 4)
	for w := range written {
		writing.Go(func() {
			for i := 0; !t.Failed() && (!isClosed(done) || len(written[w]) == 0); i++ {
				name := fmt.Sprintf("w%d-%d", w, i)
				switch _, err := c.members[w%3].PutService(t.Context(), service(name), nil); api.CodeOf(err) {
				case "":
					written[w] = append(written[w], name)
				case api.CodeUnavailable, api.CodeTimeout: // another leads, on a machine that is slow
				default:
					t.Errorf("write %s: %v", name, err)
				}
			}
		})
	}
	for mark := range uint64(5) {
		for _, m := range c.members {
			c.await("an end of expunging", func() bool {
				err := m.Expunge(t.Context(), mark+1)
				if err != nil {
					t.Log(err)
				}
				return err == nil
			})
		}
	}
	close(done)
	writing.Wait()
	for _, m := range c.members {
		m.kill()
	}
	for _, m := range c.members {
		m.start()
	}
	c.awaitEqual()
	v := c.leader().View()
	for _, names := range written {
		for _, name := range names {
			if _, ok := v.Service(name); !ok {
				t.Errorf("write %s was acknowledged, and is lost", name)
			}
		}
	}
}
