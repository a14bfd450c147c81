package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// TestCtrlC: at the terminal where it was started, Ctrl-C ends the server also after an upgrade;
// whoever presses it again does not wait for programs that won't end. A second server says which
// one is in its way.
func TestCtrlC(t *testing.T) {
	need(t, "bash")
	need(t, "setsid")
	t.Parallel()
	dir, err := os.MkdirTemp("", "t-") // sockets have short names
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	config := appConfig(`isolation = "process"`, "") + `
[service.stubborn]
command = "sh"
args = ["-c", "trap '' TERM; : > $HOME/deaf; while :; do sleep 1; done"]
isolation = "process"
stop_timeout = 100
`
	if err := os.WriteFile(filepath.Join(dir, "tenement.toml"), []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	terms := openTerminals(t, dir, cleanEnv(), 2)
	server, client := terms[0], terms[1]
	ten := func(command string) string { return tenBinary + " " + command + " --data-dir " + dir + "/d" }
	serve := func() {
		server.enter(t, ten("serve")+"\n")
		server.await(t, func(out string) bool { return strings.Contains(out, "is serving") })
	}
	serve()
	for _, command := range []string{"spawn app:one", "upgrade"} {
		if out, status, _ := client.run(t, ten(command)); status != 0 {
			t.Fatalf("ten %s: exit %d\n%s", command, status, out)
		}
	}
	out, status, _ := client.run(t, ten("serve"))
	m := regexp.MustCompile(`another server uses it: process (\d+); 'kill -INT (\d+)' stops it`).FindStringSubmatch(out)
	if status == 0 || m == nil || m[1] != m[2] {
		t.Fatalf("a second server: exit %d\n%s", status, out)
	}
	if args, err := os.ReadFile("/proc/" + m[1] + "/cmdline"); err != nil || !strings.Contains(string(args), dir) {
		t.Errorf("process %s is %q, %v", m[1], args, err)
	}
	if out, _, _ := server.shown(); prompted.MatchString(out) {
		t.Fatalf("the upgrade has ended the command at the terminal:\n%s", out)
	}
	ended := func(how string) {
		t.Helper()
		server.enter(t, interrupt)
		if out, status, _ := server.prompted(t); status != 0 && how == "" {
			t.Errorf("exit %d\n%s", status, out)
		}
		if left := processesBelow(dir + "/d"); len(left) > 0 {
			t.Errorf("%sprocesses %v are left", how, left)
		}
	}
	ended("")

	serve()
	client.enter(t, ten("spawn stubborn:one")+"\n") // the program never gets ready
	until(t, patience, func() error { _, err := os.Stat(dir + "/d/stubborn/one/deaf"); return err })
	client.enter(t, interrupt)
	client.prompted(t)
	server.enter(t, interrupt)
	server.await(t, func(out string) bool { return strings.Contains(out, "Ctrl-C again kills them") })
	ended("killed: ")
}

// TestHangup: who closes the terminal leaves no programs behind. Without a terminal SIGHUP, which
// has other services read their configuration, ends nothing.
func TestHangup(t *testing.T) {
	need(t, "bash")
	need(t, "setsid")
	t.Parallel()
	dir, err := os.MkdirTemp("", "t-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	if err := os.WriteFile(filepath.Join(dir, "tenement.toml"), []byte(appConfig(`isolation = "process"`, "")), 0o600); err != nil {
		t.Fatal(err)
	}
	terms := openTerminals(t, dir, cleanEnv(), 2)
	server, client := terms[0], terms[1]
	run := func(command string) {
		t.Helper()
		if out, status, _ := client.run(t, command); status != 0 {
			t.Fatalf("%s: exit %d\n%s", command, status, out)
		}
	}
	run("setsid -f " + tenBinary + " serve --data-dir " + dir + "/alone --port 0 > log 2>&1; until grep -q 'is serving' log; do sleep 0.1; done")
	if err := unix.Kill(serverOf(t, dir+"/alone"), unix.SIGHUP); err != nil {
		t.Fatal(err)
	}
	run("until grep -q 'SIGHUP changes nothing' log; do sleep 0.1; done; " + tenBinary + " --data-dir " + dir + "/alone ps")

	server.enter(t, tenBinary+" serve --data-dir "+dir+"/d\n")
	server.await(t, func(out string) bool { return strings.Contains(out, "is serving") })
	run(tenBinary + " --data-dir " + dir + "/d spawn app:one")
	programs := processesBelow(dir + "/d")
	if len(programs) == 0 {
		t.Fatal("no program runs")
	}
	ten := serverOf(t, dir+"/d")
	_ = server.tty.Close()
	for _, pid := range append(programs, ten) {
		waitGone(t, pid)
	}
}

// serverOf returns the process of the server that uses a data directory.
func serverOf(t *testing.T, dir string) (pid int) {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(dir, ".ten", "lock"))
	if err == nil {
		_, err = fmt.Sscan(string(b), &pid)
	}
	if err != nil {
		t.Fatalf("find the server: %v", err)
	}
	return pid
}
