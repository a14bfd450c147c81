package agent

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/proc"
	wait "github.com/tenement-fleet/tenement/internal/within"
	"github.com/tenement-fleet/tenement/runtime/driver"
)

// fakeFreezer is the cgroup of one program.
type fakeFreezer struct {
	noLimits
	frozen atomic.Bool
}

func (f *fakeFreezer) Freeze(_ context.Context, ref api.Ref) (func() error, error) {
	f.frozen.Store(true)
	return func() error { return f.Thaw(ref) }, nil
}

func (f *fakeFreezer) Thaw(api.Ref) error { f.frozen.Store(false); return nil }

func TestStillHoldsOffAStart(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		n.put(withHealth)
		a := n.open()
		n.want(ref1, api.DesiredAsleep)
		var woken <-chan error
		err := a.WhileStill(t.Context(), ref1, func(context.Context) error {
			woken = async(func() error { return a.Wake(t.Context(), ref1) })
			if synctest.Wait(); n.hasData(ref1) {
				t.Error("the program was started")
			}
			return nil
		})
		if err := errors.Join(err, <-woken); err != nil {
			t.Fatal(err)
		}
		n.moveAway(ref1)
		if err := a.WhileStill(t.Context(), ref1, nil); api.CodeOf(err) != api.CodeConflict {
			t.Errorf("after a move: %v", err)
		}
	})
}

func TestStillIsBoundedAndFailsNoCheck(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		cgroup := &fakeFreezer{}
		n.put(func(s *api.Service) { s.Health, s.HealthInterval = "/up", api.Seconds(1) })
		a := n.open(func(c *Config) { c.Limits = cgroup })
		n.onCheck.set(func(*fakeProcess) error { return map[bool]error{true: errNo}[cgroup.frozen.Load()] })
		n.want(ref1, api.DesiredRunning)
		n.expect(ref1, api.StateRunning, gateOpen)
		err := a.WhileStill(t.Context(), ref1, func(context.Context) error {
			for _, want := range []bool{true, false} {
				time.Sleep(maxStill - time.Second)
				if o := n.expect(ref1, api.StateRunning, gateOpen); cgroup.frozen.Load() != want || o.Restarts != 0 {
					t.Errorf("frozen: %v, observed %+v", cgroup.frozen.Load(), o)
				}
			}
			return nil
		})
		if api.CodeOf(err) != api.CodeTimeout {
			t.Errorf("got %v, want a time-out", err)
		}
	})
}

func TestStillFreezesProgramAndCommands(t *testing.T) {
	n := newRealNode(t)
	n.serve("unix")
	n.want(ref1, api.DesiredRunning)
	ep := <-n.opened
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	ended := async(func() error { // a shell, its child, and an orphan
		_, err := n.agent.Execute(ctx, Task{Ref: ref1, Command: Shell(`(sleep 100 & echo $! >p); sleep 100 & echo $$ $! >>p; mv p pids; wait`)})
		return err
	})
	defer func() { cancel(); <-ended }() //nolint:errcheck // it is cancelled
	var pids []byte
	if err := wait.Poll(ctx, func() (bool, error) {
		pids, _ = os.ReadFile(filepath.Join(n.dataDir(ref1), "pids"))
		return len(pids) > 0, nil
	}); err != nil {
		t.Fatal(err)
	}
	expect := func(frozen bool) {
		o, _ := n.agent.Observed(ref1)
		for _, text := range append(strings.Fields(string(pids)), strconv.Itoa(o.PID)) {
			pid, _ := strconv.Atoi(text)
			if s, err := proc.ReadStat(pid); err != nil || (s.State == 'T') != frozen {
				t.Errorf("process %d is in state %c, %v; want frozen: %v", pid, s.State, err, frozen)
			}
		}
	}
	if err := n.agent.WhileStill(ctx, ref1, func(context.Context) error { expect(true); return errNo }); !errors.Is(err, errNo) {
		t.Errorf("got %v, want the function's error", err)
	}
	expect(false)
	get(t, ep)
}

func TestTheNextTenThaws(t *testing.T) {
	n := newRealNode(t)
	n.serve("unix")
	n.want(ref1, api.DesiredRunning)
	<-n.opened
	n.stop()
	thaw, err := n.driver.(driver.Freezer).Freeze(t.Context(), *n.record(ref1).Handle)
	if err := errors.Join(err, n.agent.stills.marked.set(ref1, true)); err != nil {
		t.Fatal(err)
	}
	n.reopen()
	if thaw() == nil || n.agent.stills.marked.has(ref1) {
		t.Error("the program is still frozen, or marked as that")
	}
}
