package agent

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// shelf is a Storage that knows what is stored because the test says so.
type shelf struct {
	plainStorage
	dir    string
	mu     sync.Mutex
	full   bool
	stored func()
}

func (s *shelf) Remove(name string) error { return os.RemoveAll(filepath.Join(s.dir, name)) }
func (s *shelf) Rename(from, to string) error {
	return os.Rename(filepath.Join(s.dir, from), filepath.Join(s.dir, to))
}

func (s *shelf) NoData(api.Ref) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.full
}

func (s *shelf) WatchData(_ api.Ref, stored func()) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stored = stored
	return !s.full
}

func (s *shelf) UnwatchData(api.Ref) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stored = nil
}

func (s *shelf) fill(full bool) {
	s.mu.Lock()
	s.full = full
	stored := s.stored
	s.mu.Unlock()
	if full && stored != nil {
		stored()
	}
}

// TestNoDataIsTold: the cluster knows which instances have stored nothing, and hears at once
// of the first thing that one stores.
func TestNoDataIsTold(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		s := &shelf{dir: filepath.Join(n.dirs, "data")}
		expect := func(when string, want bool) {
			t.Helper()
			time.Sleep(2 * reportEvery)
			synctest.Wait()
			if a, _ := n.Assignment(ref1); a.Instance.Observed.NoData != want {
				t.Errorf("%s: no data: %t", when, !want)
			}
		}
		storage := func(c *Config) { c.Storage = s }
		n.put(func(s *api.Service) { s.IdleTimeout = api.Duration(time.Minute) })
		n.open(storage)
		n.want(ref1, api.DesiredRunning)
		n.expect(ref1, api.StateRunning, gateOpen)
		expect("started", true)
		s.fill(true)
		expect("it has stored something", false)
		s.fill(false)
		expect("while it runs nobody looks again", false)
		time.Sleep(2 * time.Minute)
		n.expect(ref1, api.StateAsleep, gateAsleep)
		expect("at the end of the run", true)
		s.fill(true)
		if err := n.agent.WhileAtRest(t.Context(), ref1, func() error { return nil }); err != nil {
			t.Fatal(err)
		}
		expect("somebody has changed its data while it slept", false)

		if err := n.agent.Wake(t.Context(), ref1); err != nil {
			t.Fatal(err)
		}
		s.fill(false)
		n.stop()
		n.open(storage)
		expect("another ten found the program", true)
	})
}

// TestSurvey: what could not be told while a member was old is told afterwards, also of sleepers.
func TestSurvey(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		s := &shelf{dir: filepath.Join(n.dirs, "data")}
		old := func(reports []api.Report) error {
			for i := range reports {
				reports[i].Observed.NoData = false
			}
			return nil
		}
		n.onReport.set(old)
		n.put(func(*api.Service) {})
		n.open(func(c *Config) { c.Storage = s })
		ref2 := api.Ref{Service: ref1.Service, ID: "sleeper"}
		n.want(ref1, api.DesiredRunning)
		n.want(ref2, api.DesiredAsleep)
		if err := errors.Join(n.agent.Wake(t.Context(), ref2), n.agent.Sleep(t.Context(), ref2)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		n.onReport.set(nil)
		n.agent.Survey(t.Context())
		time.Sleep(time.Second)
		for _, ref := range []api.Ref{ref1, ref2} {
			if a, _ := n.Assignment(ref); !a.Instance.Observed.NoData {
				t.Errorf("%s: the cluster does not know", ref)
			}
		}
	})
}
