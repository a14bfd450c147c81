package agent

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
)

// onFirst returns a node whose instance serves revision 1.
func onFirst(t *testing.T) (*deployNode, *api.Service) {
	t.Helper()
	t.Parallel()
	n := newDeployNode(t, api.IsolationProcess)
	v1 := n.version(1)
	n.serves(v1)
	n.wantDB("1")
	return n, v1
}

// TestFailedTrial: the gate never opens for the revision, and the data are restored before anybody hears.
func TestFailedTrial(t *testing.T) {
	for reason, broken := range map[string]func(*api.Service){
		"migrate: ended with exit code 3": func(s *api.Service) { s.Migrate += "; exit 3" },
		"ended with exit code 1":          func(s *api.Service) { s.Command = "false" },
		"timeout allows": func(s *api.Service) {
			s.Migrate, s.RolloutRules = s.Migrate+"; sleep 600", &api.RolloutRules{Timeout: api.Duration(time.Second)}
		},
		"did not pass its health check": func(s *api.Service) { s.StartupTimeout = api.Duration(time.Hour) },
	} {
		t.Run(reason, func(t *testing.T) {
			n, v1 := onFirst(t)
			v2 := n.version(2, broken)
			_, err := n.agent.copyOf(t.Context(), ref1, v2)
			n.must(err)
			n.must(n.agent.Sleep(t.Context(), ref1))
			n.sick.Store(true)
			if n.try(v2); strings.Contains(reason, "health") {
				n.until("checks", func() bool { return n.checks.Load() > 2 })
				n.ahead.Store(int64(time.Hour))
			}
			if o := n.reaches(api.StateFailed, 2, reason); o.Unable || len(n.opened) != 1 {
				t.Errorf("the gate opened %d times: %+v", len(n.opened), o)
			}
			n.wantDB("1")
			n.sick.Store(false)
			n.serves(v1)
			n.wantDB("1")
		})
	}
}

// TestWayBack: a revision has passed its check and is taken back.
func TestWayBack(t *testing.T) {
	write := func(n *deployNode) { n.must(os.WriteFile(n.path("web/one/db"), []byte("12w"), 0o600)) }
	for name, c := range map[string]struct {
		meanwhile func(*deployNode)
		want      string
	}{
		"only the program wrote": {write, "1"},
		"a visitor read":         {func(n *deployNode) { n.visits.Add(1) }, "1"},
		"a visitor wrote":        {func(n *deployNode) { n.visits.Add(1); write(n) }, "12w"},
		"a job wrote":            {func(n *deployNode) { n.shell(Task{Ref: ref1}, "printf w >> $HOME/db") }, "12w"},
		"restart":                {(*deployNode).restart, "1"},
		"write and restart":      {func(n *deployNode) { write(n); n.restart() }, "12w"},
		"promotion and write":    {func(n *deployNode) { n.promote(n.version(2)); write(n) }, "12w"},
	} {
		t.Run(name, func(t *testing.T) {
			n, v1 := onFirst(t)
			n.try(n.version(2))
			n.reaches(api.StateRunning, 2, "")
			n.wantDB("12")
			c.meanwhile(n)
			n.serves(v1)
			n.wantDB(c.want)
			if kept, _ := n.store.Snapshots(ref1); (len(kept) == 1) != (c.want != "1") {
				t.Errorf("snapshots: %v", kept)
			}
			n.serves(n.version(2))
			if strings.Count(n.db(), "2") != 1 {
				t.Errorf("after the second attempt the data are %q", n.db())
			}
		})
	}
}

func hangsOnce(s *api.Service) {
	s.Migrate += "; test -e $HOME/../again || { touch $HOME/../again; sleep 600; }"
}

func TestRestartInTrial(t *testing.T) {
	n, _ := onFirst(t)
	n.try(n.version(2, hangsOnce))
	n.until("half of the migration", func() bool { return n.agent.has("web/again") })
	n.sick.Store(true)
	n.restart()
	n.until("a check", func() bool { return n.checks.Load() > 2 })
	n.wantDB("12")

	before := n.reaches(api.StateStarting, 2, "")
	n.restart()
	checks := n.checks.Load()
	n.until("another check", func() bool { return n.checks.Load() > checks })
	if len(n.opened) != 1 {
		t.Error("the gate has opened before the check")
	}
	n.sick.Store(false)
	if n.reaches(api.StateRunning, 2, "").PID != before.PID {
		t.Error("the program was not adopted")
	}
	n.wantDB("12")
}

// TestMoveInTrial: no other node gets half migrated data.
func TestMoveInTrial(t *testing.T) {
	n, _ := onFirst(t)
	n.try(n.version(2, func(s *api.Service) { s.Migrate += "; sleep 600" }))
	n.until("half of the migration", func() bool { return n.db() == "12" })
	n.stop()
	n.agent = nil
	n.moveAway(ref1)
	n.restart()
	n.until("rest", func() bool { return n.agent.AtRest(ref1) })
	n.wantDB("1")
}

func TestSleepersFollow(t *testing.T) {
	n, _ := onFirst(t)
	n.must(n.agent.Sleep(t.Context(), ref1))
	n.try(n.version(2))
	n.reaches(api.StateAsleep, 2, "")
	n.wantDB("12")

	n.promote(n.version(3)) // lazily
	for range 2 {
		n.must(n.agent.Wake(t.Context(), ref1))
		n.wantDB("123")
		n.must(n.agent.Sleep(t.Context(), ref1))
	}

	n.promote(n.version(4))
	opened := len(n.opened)
	if got := n.shell(Task{Ref: ref1}, "cat $HOME/db"); got != "1234" || len(n.opened) != opened {
		t.Errorf("a job finds %q, or has woken the instance", got)
	}
	n.must(n.agent.Wake(t.Context(), ref1))
	n.wantDB("1234")

	n.wantSnapshots("2", "3", "4", "4-2") // the wake has not replaced the snapshot from before the job
	for _, want := range []struct{ snapshots, copies int }{{4, 4}, {3, 1}, {0, 1}} {
		n.until("the sweep", func() bool {
			n.agent.sweep(t.Context())
			snapshots, _ := n.store.Snapshots(ref1)
			copies, _ := os.ReadDir(n.path(copiesDir))
			return len(snapshots) == want.snapshots && len(copies) == want.copies
		})
		n.ahead.Add(int64(keepUnrestored / 2))
	}
}

// TestSleeperInterruptedAndTakenBack: a sleeper proves its revision after a restart, and goes back asleep.
func TestSleeperInterruptedAndTakenBack(t *testing.T) {
	n, v1 := onFirst(t)
	n.want(ref1, api.DesiredAsleep)
	n.reaches(api.StateAsleep, 1, "")
	n.try(n.version(2, hangsOnce))
	n.until("half of the migration", func() bool { return n.agent.has("web/again") })
	n.restart()
	n.reaches(api.StateAsleep, 2, "")
	n.wantDB("12")
	n.promote(v1)
	n.until("the old data", func() bool { return n.db() == "1" })
	if len(n.opened) != 2 {
		t.Errorf("%d starts", len(n.opened))
	}
}

func TestMigrationWaitsForJob(t *testing.T) {
	n, _ := onFirst(t)
	started := make(chan struct{})
	ended := async(func() error {
		line := "until test -e $HOME/go; do sleep 0.01; done; printf j >> $HOME/db"
		_, err := n.agent.Execute(t.Context(), Task{Ref: ref1, Command: Shell(line), Started: func() { close(started) }})
		return err
	})
	<-started
	n.try(n.version(2))
	n.reaches(api.StateRunning, 1, reasonCommands)
	n.must(os.WriteFile(n.path("web/one/go"), nil, 0o600))
	n.must(<-ended)
	n.reaches(api.StateRunning, 2, "")
	n.wantDB("1j2")
}
