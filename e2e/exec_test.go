package e2e

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tenement-fleet/tenement/api"
)

// shellIn returns 'ten exec' of a script in app:a.
func (s *ten) shellIn(script string, flags ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	s.t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, tenBinary, append(flags, "--data-dir", s.dataDir, "exec", "app:a", "--", "sh", "-c", script)...)
	cmd.Env = append(cleanEnv(), "TERM=vt100")
	return cmd
}

// heldCommand is a command that runs until something ends it.
type heldCommand struct {
	t      *testing.T
	client *exec.Cmd
	stderr strings.Builder
	child  int // of the command's shell
}

// holdCommand starts a command that stores a note when it is told to end.
func (s *ten) holdCommand(flags ...string) *heldCommand {
	s.t.Helper()
	mark := "HELD=" + s.dataDir
	h := &heldCommand{t: s.t, client: s.shellIn(`trap 'echo last words > $HOME/note; exit' TERM; `+mark+` sleep 999 & echo held; wait`, flags...)}
	h.client.Stderr = &h.stderr
	out, err := h.client.StdoutPipe()
	if err = errors.Join(err, h.client.Start()); err != nil {
		s.t.Fatal(err)
	}
	if _, err := bufio.NewReader(out).ReadString('\n'); err != nil {
		s.t.Fatalf("%v: %s", h.client.Wait(), &h.stderr)
	}
	until(s.t, patience, func() error {
		names, _ := filepath.Glob("/proc/[0-9]*/environ")
		for _, name := range names {
			if env, _ := os.ReadFile(name); strings.Contains(string(env), mark+"\x00") {
				h.child, err = strconv.Atoi(filepath.Base(filepath.Dir(name)))
				return err
			}
		}
		return errors.New("the command has no child")
	})
	return h
}

// ends checks that the client fails with a reason, and that nothing of the command is left.
func (h *heldCommand) ends(why string) {
	h.t.Helper()
	if err := h.client.Wait(); err == nil || !strings.Contains(h.stderr.String(), why) {
		h.t.Errorf("the client ended with %v and %q, want %q", err, &h.stderr, why)
	}
	waitGone(h.t, h.child)
}

func (s *ten) refuses(code int, why string, args ...string) {
	s.t.Helper()
	if _, stderr, got := s.exec(args...); got != code || !strings.Contains(stderr, why) {
		s.t.Errorf("ten %q: exit %d, %q; want %d, %q", args, got, stderr, code, why)
	}
}

func TestExec(t *testing.T) {
	t.Parallel()
	for _, level := range []string{"process", "namespace"} {
		t.Run(level, func(t *testing.T) {
			t.Parallel()
			s := startTen(t, appConfig(fmt.Sprintf("isolation = %q", level), `WHO = "{id}"`))
			t.Cleanup(s.wipeOut)
			s.checkExecSurroundings(level == "namespace")
			s.checkExecTerminal()

			h := s.holdCommand()
			s.run("restart", "app:a")
			s.refuses(7, "ten exec", "snapshot", "create", "app:a")
			_ = h.client.Process.Kill()
			h.ends("")
			until(t, patience, func() error {
				_, err := s.local(t.Context(), "POST", "/api/instances/app:a/snapshots", nil)
				return err
			})
			s.want("a.app.localhost", "/note", "last words")

			pid := s.waitState("app:a", api.StateRunning).Observed.PID
			for why, end := range map[string]func(){"connection": s.kill, "the server stops": s.terminate} {
				h = s.holdCommand()
				end()
				h.ends(why)
				s.start()
			}
			if now := s.waitState("app:a", api.StateRunning).Observed.PID; now != pid {
				t.Errorf("the program has pid %d, and had %d", now, pid)
			}
			h = s.holdCommand()
			if _, err := s.local(t.Context(), "DELETE", "/api/instances/app:a?purge=true&data=true", nil); err != nil {
				t.Fatal(err)
			}
			h.ends("was removed")
		})
	}
}

func (s *ten) checkExecSurroundings(isolated bool) {
	t := s.t
	s.put("/api/instances/app:a", api.Instance{Desired: api.DesiredAsleep})
	cmd := s.shellIn(`umask 077; cat /dev/stdin > $HOME/note; echo $WHO; echo hunter2 > /dev/stderr; exit 42`)
	var stderr strings.Builder
	cmd.Stdin, cmd.Stderr = strings.NewReader("migrated"), &stderr
	if out, err := cmd.Output(); string(out) != "a\n" || stderr.String() != "hunter2\n" || cmd.ProcessState.ExitCode() != 42 {
		t.Fatalf("got %q, %q, %v", out, &stderr, err)
	}
	until(t, patience, func() error {
		if o := s.instances()["app:a"].Observed; o == nil || o.NoData || o.State != api.StateAsleep {
			return fmt.Errorf("got %+v, want a sleeper with data", o)
		}
		if log := s.logs.String(); !strings.Contains(log, `"result":"started"`) || !strings.Contains(log, `"exit_code":42`) || strings.Contains(log, "hunter2") {
			return errors.New("the audit log must have the start and the end, and no argument")
		}
		return nil
	})
	s.want("a.app.localhost", "/note", "migrated") // only the same user can read it
	s.want("a.app.localhost", "/env", s.run("exec", "app:a", "--", "sh", "-c", "echo PORT=$PORT"))
	if _, _, code := s.exec("exec", "app:a", "--", "test", "-e", filepath.Join(s.dataDir, "ten.sock")); (code == 1) != isolated {
		t.Errorf("a look for the admin socket ended with %d", code)
	}
	s.run("exec", "app:a", "--", "test", "-x", appBinary)
	if out := s.run("exec", "app:a", "--", "head", "-c", "3000000", "/dev/zero"); len(out) != 3000000 {
		t.Errorf("got %d bytes", len(out))
	}
	s.refuses(137, "", "exec", "app:a", "--", "sh", "-c", "kill -9 $$")
	s.refuses(2, "nowhere", "exec", "app:a", "--", "nowhere")
	s.refuses(2, "put --", "exec", "app:a", "true")
	s.refuses(3, "app:b", "exec", "app:b", "--", "true")
}

func (s *ten) checkExecTerminal() {
	t := s.t
	term, tty := newTerminal(t, "exec")
	defer term.tty.Close()
	defer tty.Close()
	cmd := s.shellIn(`trap 'stty size' WINCH; trap 'exit 9' INT; echo $TERM $(stty size) $(tty) > /dev/stdout
		read word < /dev/tty; echo "<$word>"; while :; do sleep 0.05; done`)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = tty, tty, tty
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	shows := func(want string) {
		until(t, patience, func() error {
			if text, _, _ := term.shown(); !strings.Contains(text, want) {
				return fmt.Errorf("the terminal shows %q, want %q", text, want)
			}
			return nil
		})
	}
	shows("vt100 50 120 /dev/pts/")
	term.enter(t, "typed\r")
	shows("<typed>")
	if err := unix.IoctlSetWinsize(int(tty.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Row: 33, Col: 77}); err != nil {
		t.Fatal(err)
	}
	shows("33 77")
	term.enter(t, "\x03")
	if err := cmd.Wait(); cmd.ProcessState.ExitCode() != 9 {
		t.Errorf("after Ctrl-C: %v", err)
	}
	if modes, err := unix.IoctlGetTermios(int(tty.Fd()), unix.TCGETS); err != nil || modes.Lflag&unix.ICANON == 0 {
		t.Errorf("the terminal stays raw: %v", err)
	}
}

func TestExecThroughAnotherNode(t *testing.T) {
	t.Parallel()
	s := startFleet(t, 2, fleetConfig()).nodes[0]
	s.put("/api/instances/app:a", api.Instance{Pin: "n2"})
	s.checkExecTerminal()

	var tenant, admin api.CreatedToken
	if err := errors.Join(json.Unmarshal([]byte(s.run("token-gen", "--json", "--tenant", "a")), &tenant),
		json.Unmarshal([]byte(s.run("token-gen", "--json")), &admin)); err != nil {
		t.Fatal(err)
	}
	s.refuses(5, "admin", "--server", s.addr(), "--token", tenant.Secret, "exec", "app:a", "--", "true")
	h := s.holdCommand("--server", s.addr(), "--token", admin.Secret)
	if _, err := s.local(t.Context(), "DELETE", "/api/tokens/"+admin.ID, nil); err != nil {
		t.Fatal(err)
	}
	h.ends("revoked")
}

func TestExecEndsBeforeItsDataMove(t *testing.T) {
	if !long() {
		t.Skip("skipped: the drain takes ten seconds; make e2e runs it")
	}
	t.Parallel()
	s := startFleet(t, 2, fleetConfig()).nodes[0]
	s.put("/api/instances/app:a", api.Instance{Pin: "n2"})
	h := s.holdCommand()
	s.want("a.app.localhost", "/note?text=before", "before")
	s.put("/api/instances/app:a", api.Instance{Pin: "n1"})
	s.put("/api/nodes/n2", api.NodeRequest{Eligibility: api.EligibilityDraining})
	h.ends("moving")
	until(t, patience, func() error {
		if note, err := os.ReadFile(filepath.Join(s.dataDir, "app", "a", "note")); string(note) != "last words\n" {
			return fmt.Errorf("the new node has %q: %w", note, err)
		}
		return nil
	})
}

func TestExecEndsBeforeItsDataAreRemoved(t *testing.T) {
	t.Parallel()
	s := startTen(t, appConfig("isolation = \"process\"\nstorage_persist = false", ""))
	s.run("spawn", "app:a")
	h := s.holdCommand()
	s.run("stop", "app:a")
	h.ends("do not persist")
	s.run("exec", "app:a", "--", "sh", "-c", "test ! -e $HOME/note")
}
