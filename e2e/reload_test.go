package e2e

import (
	"os"
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

// TestEditAndReload goes from an empty file to a running app, by way of the usual mistakes.
func TestEditAndReload(t *testing.T) {
	t.Parallel()
	s := newTen(t, "")
	s.run("token-gen", "--server", s.addr())
	s.start()
	s.run("list", "--server", s.addr())
	edit := func(text string) {
		if err := os.WriteFile(s.config, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	says := func(line string, code int, want string) {
		t.Helper()
		if out, stderr, got := s.exec(strings.Fields(line)...); got != code || !strings.Contains(out+stderr, want) {
			t.Fatalf("ten %s: exit %d, want %d and %q in\n%s%s", line, got, code, want, out, stderr)
		}
	}

	edit("[service.app]\ncomand = 'x'\n")
	says("reload", 8, "comand")
	s.printed("nothing runs yet: add a [service.NAME]")
	edit(appConfig(`restart = "never"`, ""))
	says("reload", 0, "no instance has tried the command of app")
	says("start app", 3, "'ten start app:main'")
	s.run("start", "app:main", "app:idle")
	s.run("stop", "app:idle")

	_, _, _ = s.try("POST", "main.app.localhost", "/exit?code=3", "") // the program ends before it answers
	s.waitState("app:main", api.StateFailed)
	if out := s.run("ps"); !strings.Contains(out, "failed") || strings.Contains(out, "app:idle") {
		t.Errorf("ten ps prints\n%s", out)
	}
	says("list", 0, "app:idle")
	says("status app", 1, "failed")
	says("restart app", 0, "1 restarted, 1 healthy")
	says("start app", 0, "app:idle is running")

	edit(appConfig("rollout.trial = 0\nargs = ['new']", ""))
	says("reload", 0, "is promoted")
	edit("[service.app]\ncommand = './no-such-app'\n[service.new]\ncommand = './no-such-program'\n[instances]\nnew = ['one']\n")
	_, stderr, code := s.exec("reload")
	if code != 8 || !strings.Contains(stderr, "no-such-app") || !strings.Contains(stderr, "no-such-program") {
		t.Errorf("a reload with commands that do not exist: exit %d\n%s", code, stderr)
	}
}
