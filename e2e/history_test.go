package e2e

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

// TestLastNight: a change goes through the leader, whose machine then dies with the instance. The others
// tell who and why, once, also after an upgrade and a kill. A server that hangs holds up nothing.
func TestLastNight(t *testing.T) {
	if !long() {
		t.Skip("skipped: it waits for a dead and a hanging server; set TEN_E2E_LONG=1")
	}
	t.Parallel()
	need(t, "tar")
	f := startFleet(t, 3, fleetConfig())
	f.waitVoters(3)
	leader, rest := f.leader()
	leader.put("/api/instances/app:a", api.Instance{Desired: api.DesiredRunning, Pin: leader.cluster().Node})
	f.owners(leader, "app:a")
	leader.put("/api/instances/app:a", api.Instance{Desired: api.DesiredRunning, Weight: new(30)})
	leader.die()
	tells := func(s *ten, args string, want ...string) {
		t.Helper()
		var out string
		until(t, patience, func() error {
			out = s.run(append([]string{"history"}, strings.Fields(args)...)...)
			for _, w := range want {
				if n := strings.Count(out, w); n != 1 {
					return fmt.Errorf("%q is %d times in\n%s", w, n, out)
				}
			}
			return nil
		})
		t.Logf("ten history %s\n%s", args, out)
	}
	night := []string{"weight from 100 to 30", " moved ", " is down, and ", "it was not running, and is set to run"}
	tells(rest[0], "app:a", night...)
	leader.start()
	night = night[:3] // the first start is known again
	rest[0].run("upgrade", "--binary", tenBinary)
	rest[1].kill()
	rest[1].start()
	tells(rest[0], "app:a", night...)
	tells(rest[1], "--all", "weight from 100 to 30")

	if err := rest[1].cmd.Process.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	defer rest[1].kill()
	file := filepath.Join(t.TempDir(), "debug.tar.gz")
	leader.run("debug", "-o", file)
	readme, err := exec.CommandContext(t.Context(), "tar", "-xzOf", file, "--wildcards", "*/README.txt").Output()
	if text := string(readme); err != nil || strings.Count(text, "DID NOT ANSWER") != 1 || strings.Count(text, "log.jsonl") != 2 {
		t.Errorf("%v: %s", err, readme)
	}
	t.Logf("%s", readme)
	tells(leader, "app:a", night...)
}
