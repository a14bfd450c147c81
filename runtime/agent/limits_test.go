package agent

import (
	"errors"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/runtime/agent/internal/records"
	"github.com/tenement-fleet/tenement/runtime/driver"
)

// lateLimits hears when limits are to be applied to a program that runs.
type lateLimits struct {
	noLimits
	node      *node
	tightened []int // the pids
	err       error
}

func (l *lateLimits) Tighten(ref api.Ref, _ *api.Service) error {
	if p := l.node.process(ref); p != nil {
		l.tightened = append(l.tightened, p.pid)
	}
	return l.err
}

// TestTighten: the limits that a start must not meet are applied as soon as the program runs,
// by the next ten if this one is killed first.
func TestTighten(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		l := &lateLimits{node: n}
		with := func(cfg *Config) { cfg.Limits = l }
		n.put(plain)
		n.open(with)
		n.want(ref1, api.DesiredRunning)
		pid := n.expect(ref1, api.StateRunning, gateOpen).PID
		r := n.record(ref1)
		n.stop()
		n.open(with) // which finds a start that was complete
		n.expect(ref1, api.StateRunning, gateOpen)
		n.stop()
		r.Handle, r.Endpoint = nil, nil
		d, err := records.Open(filepath.Join(n.dirs, "run"))
		if err := errors.Join(err, d.Save(r), d.Close()); err != nil {
			t.Fatal(err)
		}
		n.open(with)
		n.expect(ref1, api.StateRunning, gateOpen)
		if want := []int{pid, pid}; !slices.Equal(l.tightened, want) {
			t.Errorf("applied to %v, want %v", l.tightened, want)
		}
	})
}

// TestNoLimitsNoProgram: a program whose limits can't be applied does not go on.
func TestNoLimitsNoProgram(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		n.put(plain)
		n.open(func(cfg *Config) { cfg.Limits = &lateLimits{node: n, err: errNo} })
		n.want(ref1, api.DesiredRunning)
		if o := n.expect(ref1, api.StateBackoff, gateDown); o.Reason != "no" {
			t.Errorf("reason %q", o.Reason)
		}
	})
}

// TestHindrance: what holds a program back is said of it while it runs, until that is over, and
// of how it ended.
func TestHindrance(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		n.put(func(s *api.Service) { s.HealthInterval = api.Seconds(10) })
		const reason = "its quota is full"
		var full atomic.Bool
		n.open(func(cfg *Config) {
			cfg.Hindrance = func(api.Ref) string {
				if full.Load() {
					return reason
				}
				return ""
			}
		})
		n.want(ref1, api.DesiredRunning)
		for _, is := range []bool{false, true, false, true} {
			full.Store(is)
			time.Sleep(11 * time.Second)
			if o := n.expect(ref1, api.StateRunning, gateOpen); !o.Healthy || (o.Reason == reason) != is || !is && o.Reason != "" {
				t.Errorf("held back: %t, observed %+v", is, o)
			}
		}
		n.process(ref1).end(driver.Exit{Known: true, Code: 1})
		if o := n.expect(ref1, api.StateBackoff, gateDown); o.Reason != "ended with exit code 1; "+reason {
			t.Errorf("it ended with the reason %q", o.Reason)
		}
	})
}
