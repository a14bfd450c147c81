package consensus

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

// fakeSpace is a disk of which a test says how much is free.
type fakeSpace struct{ free atomic.Int64 }

func (f *fakeSpace) ask(string) (api.Size, error) { return api.Size(f.free.Load()), nil }

// Below the low-water mark writes are refused with a reason, reads go on, and writes
// resume with the first after space was freed.
func TestDiskFull(t *testing.T) {
	var space fakeSpace
	space.free.Store(int64(api.GiB))
	cfg := testConfig(t, t.TempDir())
	cfg.FreeSpace = space.ask
	n := open(t, cfg)
	putServices(t, n, 0, 2)
	space.free.Store(int64(60 * api.MiB))
	_, err := n.PutService(t.Context(), service("more"), nil)
	if api.CodeOf(err) != api.CodeDiskFull || !strings.Contains(err.Error(), "is short of") || !strings.Contains(err.Error(), "resume by themselves") {
		t.Errorf("got %v", err)
	}
	if _, ok := n.View().Service("s1"); !ok {
		t.Error("reads no longer work")
	}
	putServices(t, n, 0, 1) // what is there already needs no disk
	closeNode(t, n)

	n = open(t, cfg) // a full disk is no reason not to start
	if _, err := n.PutService(t.Context(), service("more"), nil); api.CodeOf(err) != api.CodeDiskFull {
		t.Errorf("got %v", err)
	}
	space.free.Store(int64(api.GiB))
	putService(t, n, service("more"))

	space.free.Store(0)
	cfg = testConfig(t, t.TempDir())
	cfg.FreeSpace = space.ask
	if _, err := Open(t.Context(), cfg); api.CodeOf(err) != api.CodeDiskFull {
		t.Errorf("a first start on a full disk: got %v", err)
	}
}

// TestFullDiskIsNamed: who waits for a change that a full disk keeps from this node is told so,
// long before the time is up.
func TestFullDiskIsNamed(t *testing.T) {
	inFalseTime(t, func(t *testing.T) {
		var space fakeSpace
		space.free.Store(int64(api.GiB))
		cfg := testConfig(t, t.TempDir())
		cfg.FreeSpace = space.ask
		n := open(t, cfg)
		putServices(t, n, 0, 1)
		space.free.Store(0)
		err := n.awaitIndex(t.Context(), n.Index()+1)
		if api.CodeOf(err) != api.CodeTimeout || !strings.Contains(err.Error(), "is full") || !strings.Contains(err.Error(), cfg.Dir) {
			t.Errorf("got %v", err)
		}
	})
}
