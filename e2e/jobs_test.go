package e2e

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

// awaitRuns waits until 'ten jobs history' lists n runs in a state, and returns the newest of them.
func (s *ten) awaitRuns(n int, state api.RunState, filter ...string) api.Run {
	s.t.Helper()
	var runs []api.Run
	until(s.t, patience, func() error {
		runs = nil
		out, stderr, _ := s.exec(append([]string{"--json", "jobs", "history"}, filter...)...)
		err := json.Unmarshal([]byte(out), &runs)
		if runs = slices.DeleteFunc(runs, func(r api.Run) bool { return r.State != state }); err != nil || len(runs) < n {
			return fmt.Errorf("want %d runs %s: %s%s", n, state, out, stderr)
		}
		return nil
	})
	return runs[0]
}

// awaitOutput waits until a command prints a text.
func (s *ten) awaitOutput(text string, args ...string) {
	s.t.Helper()
	until(s.t, patience, func() error {
		if out, stderr, _ := s.exec(args...); !strings.Contains(out, text) {
			return fmt.Errorf("ten %q: got %s%s, want %q", args, out, stderr, text)
		}
		return nil
	})
}

const heldJob = `
[service.app.jobs.hold]
command = "trap 'echo last words >> $HOME/note; exit' TERM; echo $TENEMENT_RUN >> $HOME/note; sleep 999 & echo held; wait"
`

// holdJob starts heldJob in app:a, and returns the run's id once it works.
func (s *ten) holdJob() string {
	s.t.Helper()
	id := strings.TrimSpace(s.run("run", "app:a", "--job", "hold", "--no-wait"))
	s.awaitOutput("held", "jobs", "log", id)
	return id
}

func TestJobs(t *testing.T) {
	t.Parallel()
	s := startTen(t, appConfig("", `WHO = "{id}"`)+heldJob+`
[service.app.jobs.check]
command = "test -e $HOME/fine || { echo Error: $WHO is not fine >&2; exit 3; }"
[service.app.jobs.tick]
command = "echo $TENEMENT_JOB"
schedule = "@every 2s"
per = "service"
`)
	t.Cleanup(s.wipeOut)
	s.put("/api/instances/app:a", api.Instance{Desired: api.DesiredAsleep})
	s.put("/api/instances/app:b", api.Instance{Desired: api.DesiredAsleep})
	if out, stderr, code := s.exec("run", "app:a", "--", "sh", "-c", "echo $WHO; echo hunter2 >&2; touch $HOME/fine; exit 42"); out != "a\n" || !strings.HasSuffix(stderr, "hunter2\n") || code != 42 {
		t.Fatalf("got %q, %q, exit code %d", out, stderr, code)
	}
	if out := s.run("run", "app", "--", "head", "-c", "3000000", "/dev/zero"); len(out) != 3000000 {
		t.Errorf("got %d bytes", len(out))
	}
	s.refuses(8, "nowhere", "run", "app:a", "--", "nowhere")
	s.refuses(8, "timeout of 1s", "run", "app:a", "--timeout", "1s", "--", "sleep", "999")
	s.refuses(3, "app:c", "run", "app:c", "--", "true")
	s.refuses(2, "once for the service", "run", "app:a", "--job", "tick")
	bad := api.Service{Command: "true", Jobs: map[string]api.Job{"x": {Command: "true", Schedule: "0 25 * * *"}}}
	if _, err := s.send(t.Context(), "PUT", "/api/services/bad", bad, nil); err == nil || !strings.Contains(err.Error(), "jobs.x.schedule") {
		t.Errorf("a schedule for hour 25: %v", err)
	}

	s.refuses(8, "app:b: exit code 3: Error: b is not fine", "run", "app", "--job", "check")
	s.awaitOutput("b is not fine", "health")
	s.run("run", "app:b", "--", "sh", "-c", "touch $HOME/fine")
	s.run("run", "app", "--job", "check")
	s.run("health")
	s.awaitOutput("tick\n", "jobs", "log", s.awaitRuns(1, api.RunSucceeded, "--job", "tick").ID)
	s.awaitOutput("@every 2s", "jobs")

	canceled := s.holdJob()
	s.refuses(7, "one run at a time", "run", "app:a", "--job", "hold")
	s.refuses(7, "works on its data", "snapshot", "create", "app:a")
	if in := s.instances()["app:a"]; in.State() != api.StateAsleep {
		t.Errorf("the instance is %s", in.State())
	}
	s.awaitOutput("canceled", "jobs", "cancel", canceled)
	s.interruptRun()
	ids := []string{canceled}
	for i, end := range []func(){s.kill, s.terminate} {
		ids = append(ids, s.holdJob())
		end()
		s.start()
		if r := s.awaitRuns(i+1, api.RunLost, "app:a"); !strings.Contains(r.Reason, []string{"died", "stopped"}[i]) || r.ExitCode != nil {
			t.Errorf("got %+v", r)
		}
		s.awaitOutput("held", "jobs", "log", ids[i+1])
	}
	note := s.want("a.app.localhost", "/note", canceled)
	for _, id := range ids {
		if strings.Count(note, id) != 1 {
			t.Errorf("run %s has not started once: %q", id, note)
		}
	}
}

// nodeOfRun returns the server of a run, and another one.
func (f *fleet) nodeOfRun(r api.Run) (its, other *ten) {
	for _, s := range f.nodes {
		if s.cluster().Node == r.Node {
			its = s
		} else {
			other = s
		}
	}
	return its, other
}

// A job's writes move with its instance, and a build outlives its server.
func TestRunsOnThreeServers(t *testing.T) {
	t.Parallel()
	f := startFleet(t, 3, fleetConfig()+heldJob)
	f.waitVoters(3)
	s := f.nodes[1]
	s.put("/api/instances/app:a", api.Instance{Desired: api.DesiredAsleep})
	s.run("run", "app:a", "--", "true")
	id := s.holdJob()
	from := s.awaitRuns(1, api.RunRunning).Node
	s.put("/api/nodes/"+from, api.NodeRequest{Eligibility: api.EligibilityDraining})
	if r := s.awaitRuns(1, api.RunFailed); !strings.Contains(r.Reason, "moving") {
		t.Errorf("got %+v", r)
	}
	if out := s.run("run", "app:a", "--", "sh", "-c", "cat $HOME/note"); !strings.HasPrefix(out, id) || s.awaitRuns(2, api.RunSucceeded).Node == from {
		t.Errorf("want the note on another server, got %q", out)
	}

	dir, gate := t.TempDir(), filepath.Join(t.TempDir(), "gate")
	write := func(path, text string) {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	s.put("/api/services/built", api.Service{
		Command: appBinary, Isolation: api.IsolationProcess, Build: "sh build.sh", Env: map[string]string{"KEY": "hunter2"}, SecretEnv: []string{"KEY"},
	})
	write(filepath.Join(dir, "build.sh"), "echo building with $KEY; until test -e "+gate+"; do sleep 0.1; done; echo made > result")
	s.run("deploy", "built", "--from", dir, "--no-wait")
	first := s.awaitRuns(1, api.RunRunning, "built")
	builder, s := f.nodeOfRun(first)
	s.awaitOutput("building with (hidden)", "jobs", "log", first.ID)
	builder.die()
	write(gate, "")
	s.awaitOutput("made", "run", "built", "--", "cat", "result")
	s.awaitRuns(1, api.RunLost, "built")

	write(filepath.Join(dir, "build.sh"), "echo compiling; echo 'SyntaxError: unexpected token' >&2; exit 1")
	out, stderr, code := s.exec("deploy", "built", "--from", dir)
	if all := out + stderr; code != 8 || !strings.Contains(all, "compiling") || !strings.Contains(all, "exit code 1: SyntaxError") {
		t.Errorf("a broken build: exit code %d, %s", code, all)
	}
	s.awaitOutput("made", "run", "built", "--", "cat", "result")
}

// interruptRun checks that Ctrl-C cancels a run of app:b.
func (s *ten) interruptRun() {
	cmd := exec.CommandContext(s.t.Context(), tenBinary, "--data-dir", s.dataDir, "run", "app:b", "--job", "hold")
	cmd.Env = cleanEnv()
	out, err := cmd.StdoutPipe()
	if err = errors.Join(err, cmd.Start()); err != nil {
		s.t.Fatal(err)
	}
	_, err = bufio.NewReader(out).ReadString('\n')
	if err = errors.Join(err, cmd.Process.Signal(os.Interrupt), cmd.Wait()); cmd.ProcessState.ExitCode() != 130 {
		s.t.Errorf("after Ctrl-C: %v", err)
	}
	s.awaitRuns(1, api.RunCanceled, "app:b")
}

// Leaders die while 40 sleepers have a job. Then a server loses both others during a job.
func TestJobsWhileLeadersDie(t *testing.T) {
	if !long() {
		t.Skip("takes a minute: make e2e runs it")
	}
	t.Parallel()
	starts := filepath.Join(t.TempDir(), "starts")
	f := startFleet(t, 3, fleetConfig()+heldJob+`per = "service"
[service.app.jobs.tick]
schedule = "@every 3s"
command = "echo $TENEMENT_RUN >> `+starts+`; sleep 0.5"`)
	f.waitVoters(3)
	for n := range 40 {
		f.nodes[0].put(fmt.Sprint("/api/instances/app:t", n), api.Instance{Desired: api.DesiredAsleep})
	}
	for round := range 3 {
		leader, rest := f.leader()
		rest[0].awaitRuns(1, api.RunRunning)
		leader.kill()
		rest[0].awaitRuns(80*(round+1), api.RunSucceeded, "-n", "9999")
		leader.start()
	}
	var runs []api.Run
	_, err := f.nodes[0].local(t.Context(), "GET", "/api/runs?limit=9999", &runs)
	text, readErr := os.ReadFile(starts)
	if err = errors.Join(err, readErr); err != nil {
		t.Fatal(err)
	}
	seen := map[string]bool{}
	for _, r := range runs {
		key, n := r.Instance+" "+r.Due.String(), strings.Count(string(text), r.ID)
		if seen[key] || n > 1 || n == 0 && r.State == api.RunSucceeded {
			t.Errorf("started %d times, its time seen before %v: %+v", n, seen[key], r)
		}
		seen[key] = true
	}

	id := strings.TrimSpace(f.nodes[0].run("run", "app", "--job", "hold", "--no-wait"))
	s, _ := f.nodeOfRun(f.nodes[0].awaitRuns(1, api.RunRunning, "--job", "hold"))
	s.awaitOutput("held", "jobs", "log", id)
	others := slices.DeleteFunc(slices.Clone(f.nodes), func(o *ten) bool { return o == s })
	f.each(others, (*ten).kill)
	until(t, 2*patience, func() error {
		_, err := os.Stat(filepath.Join(s.dataDir, ".ten", "runs", id+".end"))
		return err
	})
	f.each(others, (*ten).start)
	if r := s.awaitRuns(1, api.RunLost, "--job", "hold"); !strings.Contains(r.Reason, "cut off") {
		t.Errorf("got %+v", r)
	}
}
