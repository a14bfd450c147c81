package e2e

import (
	"fmt"
	"io/fs"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/nettest"
)

// laptop is a server in somebody's home directory. Its tenement.toml and the program ./app are in
// ~/site. In all texts, ~ stands for the home directory.
type laptop struct {
	*ten
	home string
}

func newLaptop(t *testing.T, toml string, files map[string]string) *laptop {
	t.Helper()
	s := newTen(t, "")
	l := &laptop{ten: s, home: filepath.Dir(s.config)}
	s.config = l.at("~/site/tenement.toml")
	l.put("~/site/tenement.toml", toml)
	for name, text := range files {
		l.put(name, text)
	}
	l.must(os.Link(appBinary, l.at("~/site/app")))
	s.env = []string{"HOME=" + l.home, "TENEMENT_DATA_DIR=" + s.dataDir, "PATH=/usr/bin:/bin"}
	return l
}

func (l *laptop) at(text string) string { return strings.ReplaceAll(text, "~/", l.home+"/") }

func (l *laptop) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

// put replaces a file by a new one, as git does. The text "-> X" makes a link.
func (l *laptop) put(name, text string) {
	l.t.Helper()
	next := l.at("~/next")
	l.must(os.MkdirAll(filepath.Dir(l.at(name)), 0o755))
	if target, ok := strings.CutPrefix(l.at(text), "-> "); ok {
		l.must(os.Symlink(target, next))
	} else {
		l.must(os.WriteFile(next, []byte(l.at(text)), 0o755))
	}
	l.must(os.Rename(next, l.at(name)))
}

// file has the program of a host read a file, or write it first. It returns the text or the error.
func (l *laptop) file(host, name string, text ...string) string {
	l.t.Helper()
	_, body := l.get(host+".localhost", "/file?"+url.Values{"name": {l.at(name)}, "text": text}.Encode())
	return body
}

const absent = "no such file"

// sees checks what a program reads in files.
func (l *laptop) sees(host string, files map[string]string) {
	l.t.Helper()
	for name, want := range files {
		l.has(host+" reads "+name, l.file(host, name), want)
	}
}

func (l *laptop) has(what, got string, wanted ...string) {
	l.t.Helper()
	for _, want := range wanted {
		if !strings.Contains(got, l.at(want)) {
			l.t.Errorf("%s: got %q, want %q in it", what, got, l.at(want))
		}
	}
}

// reason returns an instance's reason, or "" before its first report.
func (l *laptop) reason(name string) string {
	l.t.Helper()
	if in, ok := l.instances()[name]; ok && in.Observed != nil {
		return in.Observed.Reason
	}
	return ""
}

// soon asks until the answer has want in it.
func (l *laptop) soon(want string, ask func() string) {
	l.t.Helper()
	tick, end := time.Tick(10*time.Millisecond), time.After(patience)
	for got := ask(); !strings.Contains(got, l.at(want)); got = ask() {
		select {
		case <-tick:
		case <-end:
			l.t.Fatalf("got %q, want %q in it", got, l.at(want))
		}
	}
}

// forBothUsers runs a test against a server of the test's user, and one of an ordinary user.
func forBothUsers(t *testing.T, toml string, files map[string]string, test func(*laptop)) {
	t.Parallel()
	t.Run("this user", func(t *testing.T) { test(newLaptop(t, toml, files)) })
	t.Run("ordinary user", func(t *testing.T) {
		if os.Geteuid() != 0 {
			t.Skip("needs root to become another user; the tests run as an ordinary one already")
		}
		const uid = 65532
		l := newLaptop(t, toml, files)
		l.user = &syscall.Credential{Uid: uid, Gid: uid}
		l.must(filepath.WalkDir(l.home, func(name string, _ fs.DirEntry, err error) error {
			if err != nil || name == l.at("~/site/app") { // all tests share that file
				return err
			}
			return os.Lchown(name, uid, uid)
		}))
		test(l)
	})
}

// TestShellPath: the interpreter of the server's PATH runs, with its prefix and nothing else of the home
// directory, as a user that has a name.
func TestShellPath(t *testing.T) {
	const interpreter = "#!/bin/sh\necho \"$0\" >$HOME/ran; id -un >$HOME/user || exit 1; exec ./app\n"
	forBothUsers(t, `
[service.pyenv]
command = "python3 app.py"
[service.venv]
command = "~/venv/bin/gunicorn"
[service.nvm]
command = "sh -c 'npm start'"
[service.uv]
command = "deno"
[service.other]
command = "cat"
`, map[string]string{
		"~/.ssh/id": "key", "~/.local/share/keyrings/login": "key", "~/.nvm/v22/etc/npmrc": "key", "~/notes": "mine",
		"~/.pyenv/shims/python3": "#!/bin/sh\nexit 9\n", "~/.pyenv/version": "3.9.1\n", "~/site/.python-version": "3.12\n",
		"~/.pyenv/versions/3.12.4/bin/python3": interpreter, "~/.pyenv/versions/3.12.4/lib/os.py": "library",
		"~/.pyenv/versions/3.9.1/bin/python3": interpreter, "~/.pyenv/versions/3.9.1/lib/os.py": "library",
		"~/venv/bin/gunicorn": "#!~/venv/bin/python\n", "~/venv/bin/python": "-> ~/.pyenv/versions/3.9.1/bin/python3", "~/venv/lib/flask.py": "library",
		"~/.nvm/v22/bin/node": interpreter, "~/.nvm/v22/bin/npm": "-> ../lib/npm.js", "~/.nvm/v22/lib/npm.js": "#!/usr/bin/env node\n",
		"~/.local/bin/deno": "-> ~/.local/share/uv/3/bin/deno", "~/.local/share/uv/3": "-> 3.1", "~/.local/share/uv/3.1/bin/deno": interpreter,
		"~/.local/bin/cat": interpreter,
	}, func(l *laptop) {
		l.env = append(l.env, l.at("PATH=~/.pyenv/shims:~/.nvm/v22/bin:~/.local/bin:/usr/bin:/bin"))
		l.start()
		for service, want := range map[string]string{
			"pyenv": "~/.pyenv/versions/3.12.4/bin/python3", "venv": "~/venv/bin/python", "nvm": "~/.nvm/v22/bin/node",
			"uv": "~/.local/bin/deno", "other": "~/.local/bin/cat",
		} {
			l.run("spawn", service+":a")
			l.sees("a."+service, map[string]string{
				"~/d/" + service + "/a/ran": want, "~/.pyenv/versions/3.12.4/lib/os.py": "library",
				"~/.ssh/id": absent, "~/.local/share/keyrings/login": absent, "~/.nvm/v22/etc/npmrc": absent, "~/notes": absent,
			})
		}
		l.sees("a.venv", map[string]string{"~/venv/lib/flask.py": "library", "~/.pyenv/versions/3.9.1/lib/os.py": "library"})
		const changed = "cat is ~/.local/bin/cat by the PATH of this server, not /"
		l.soon(changed, l.logs.String)
		l.client.CloseIdleConnections()
		l.interrupt()
		l.start()
		l.run("spawn", "other:b")
		if n := strings.Count(l.logs.String(), l.at(changed)); n != 1 {
			l.t.Errorf("the other program is named %d times, want once", n)
		}
	})
}

// TestShellWritable: each instance has its own copy of the folders, seeded once.
func TestShellWritable(t *testing.T) {
	forBothUsers(t, `
[settings]
health_check_interval = 1
[service.app]
command = "./app"
writable = ["media", "instance", "build/cache", "db.sqlite3"]
[service.plain]
command = "./app"
`, map[string]string{"~/site/media/logo": "seed", "~/site/db.sqlite3": "seed", "~/site/build/page": "one"}, func(l *laptop) {
		l.start()
		l.has("without writable", l.file("a.plain", "media/new", "x"), "read-only")
		l.sees("a.app", map[string]string{"media/logo": "seed", "db.sqlite3": "seed"})
		stored := make(map[string]string)
		for _, name := range []string{"media/logo", "media/new", "instance/db", "build/cache/x", "db.sqlite3"} {
			l.has("write "+name, l.file("a.app", name, "stored"), "stored")
			stored[name], stored["~/d/app/a/"+name] = "stored", "stored"
		}
		l.has("beside them", l.file("a.app", "other", "x"), "read-only")
		l.sees("b.app", map[string]string{"media/logo": "seed", "db.sqlite3": "seed", "media/new": absent})

		l.must(os.RemoveAll(l.at("~/site/build")))
		l.put("~/site/build/page", "two")
		l.soon("two", func() string { return l.file("a.app", "build/page") })
		l.sees("a.app", stored)
		l.run("restart", "app:a")
		l.sees("a.app", stored)

		l.run("stop", "app:b") // a link in the data leads nowhere on the server
		l.must(os.RemoveAll(l.at("~/d/app/b/media")))
		l.put("~/d/app/b/media", "-> ~/d/app/a/media")
		l.sees("b.app", map[string]string{"media/new": absent})

		l.soon(`keep its data in {data_dir}, or set writable = ["db.sqlite3", "media"]`, func() string { return strings.ReplaceAll(l.logs.String(), `\"`, `"`) })
		l.soon(`keep its data in {data_dir}, or set writable = ["media"]`, func() string { return l.reason("plain:a") })
	})
}

// TestShellLiveView: a running program sees its directory change, and never tenement.toml.
func TestShellLiveView(t *testing.T) {
	const toml = "[service.app]\ncommand = \"./app\"\n"
	forBothUsers(t, toml, map[string]string{
		"~/site/index": "v1", "~/site/gone": "v1", "~/site/a/b/page": "v1", "~/site/dist/page": "v1", "~/site/kind": "v1", "~/site/link": "-> gone",
	}, func(l *laptop) {
		l.start()
		l.sees("a.app", map[string]string{"index": "v1", "a/b/page": "v1", "dist/page": "v1", "link": "v1", "new": absent})
		pull := func(version string) {
			l.put("~/site/tenement.toml", toml)
			l.put("~/site/.tenement.toml.swp", toml)
			for _, name := range []string{"gone", "dist", "kind"} {
				l.must(os.RemoveAll(l.at("~/site/" + name)))
			}
			l.put("~/site/link", "-> new")
			for _, name := range []string{"index", "new", "a/b/page", "dist/page", "kind/page"} {
				l.put("~/site/"+name, version)
			}
		}
		check := func(version string) {
			for _, name := range []string{"index", "new", "a/b/page", "dist/page", "kind/page", "link"} {
				l.soon(version, func() string { return l.file("a.app", name) })
			}
			l.soon(absent, func() string { return l.file("a.app", "gone") })
			l.sees("a.app", map[string]string{"tenement.toml": absent, ".tenement.toml.swp": absent})
			l.has("write to a new folder", l.file("a.app", "dist/x", "x"), "read-only")
			l.has("write beside it", l.file("a.app", "x", "x"), "read-only")
			l.want("a.app.localhost", "/starts", "1")
		}
		pull("version 2")
		check("version 2")
		l.kill()
		pull("version 3")
		l.start()
		check("version 3")
	})
}

// TestShellRepository: the root comes along, without .git, and not where instances divide it.
func TestShellRepository(t *testing.T) {
	t.Parallel()
	l := newLaptop(t, fmt.Sprintf(`
[service.web]
command = %[1]q
workdir = "apps/web"
[service.each]
command = %[1]q
workdir = "apps/{id}"
[service.top]
command = %[1]q
workdir = "~/loose"
`, appBinary), map[string]string{
		"~/site/.git/config": "token", "~/site/apps/web/index": "", "~/site/packages/ui/index": "shared", "~/site/node_modules/ui": "-> ../packages/ui",
		"~/.git/config": "", "~/loose/index": "", "~/notes": "mine",
	})
	l.start()
	l.sees("a.web", map[string]string{"../../node_modules/ui/index": "shared", "../../.git/config": absent, "../../tenement.toml": absent})
	l.sees("web.each", map[string]string{"../../packages/ui/index": absent})
	l.sees("a.top", map[string]string{"~/notes": absent})
}

func TestShellUnreadableEnv(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		t.Skip("needs root: otherwise the program is the file's owner")
	}
	l := newLaptop(t, "[service.app]\ncommand = \"./app\"\n", map[string]string{"~/site/.env": "API_KEY=1"})
	l.must(os.Chmod(l.at("~/site/.env"), 0o600))
	l.start()
	l.sees("a.app", map[string]string{".env": "permission denied"})
	l.soon("can't read .env (mode 600): chmod o+r ~/site/.env", l.logs.String)
	l.must(os.Chmod(l.at("~/site/.env"), 0o604))
	l.sees("a.app", map[string]string{".env": "API_KEY=1"})
}

// TestShellReasons: spawn, ps, health and the log give the same reason for a failed start.
func TestShellReasons(t *testing.T) {
	t.Parallel()
	port := nettest.ReservePort(t)
	cases := map[string]struct{ keys, script, want string }{
		"port":       {"startup_timeout = 3", fmt.Sprintf("PORT=%d exec ./app", port), fmt.Sprintf("($PORT); it listens on :%d", port)},
		"background": {"", "APP_START_DELAY=1m ./app &", "it went to the background: "},
		"slow":       {"startup_timeout = 1", "exec sleep 60", "startup_timeout allows 1 s"},
		"trace": {
			`env = { API_KEY = "hunter2hunter2" }`, `echo "TypeError: bad key $API_KEY"; for i in $(seq 40); do echo "    at onError (a.js:$i)"; done; exit 1`,
			"exit code 1: TypeError: bad key ***",
		},
		"readonly": {"", "mkdir cache", `keep its data in {data_dir}, or set writable = ["cache"]`},
		"unseen":   {"", "cat ~/models/small", `~/models/small exists on the server but not for the program: mounts = ["~/models/small"]`},
		"link":     {"", "cat ./shared/small", `mounts = ["~/models/small"]`},
	}
	toml, files := "", map[string]string{"~/models/small": "", "~/site/shared": "-> ../models"}
	for name, c := range cases {
		toml += fmt.Sprintf("[service.%s]\ncommand = \"./%[1]s.sh\"\nrestart = \"never\"\n%s\n", name, c.keys)
		files["~/site/"+name+".sh"] = "#!/bin/sh\n" + c.script + "\n"
	}
	l := newLaptop(t, toml, files)
	l.start()
	for name, c := range cases {
		_, text, _ := l.exec("spawn", name+":a")
		l.has("spawn", text, c.want)
		l.waitState(name+":a", api.StateFailed, api.StateStopped)
		l.has("ps", l.run("ps", "--all"), c.want)
		out, text, _ := l.exec("health", name+":a")
		l.has("health", out+text, c.want)
		if t.Failed() {
			return
		}
		l.soon(c.want, func() string { return strings.ReplaceAll(l.logs.String(), `\"`, `"`) })
	}
}

func TestShellFixedPort(t *testing.T) {
	t.Parallel()
	port := nettest.ReservePort(t)
	taken, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", port))
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	l := newLaptop(t, appConfig(fmt.Sprintf("port = %d\nrestart = \"never\"", port), ""), nil)
	l.start()
	_, text, _ := l.exec("spawn", "app:a")
	l.has("spawn", text, fmt.Sprintf("port %d: another process listens on it", port))
	l.must(taken.Close())
	for range 2 { // the second start meets the connections of the first
		l.run("restart", "app:a")
		l.want("a.app.localhost", "/env", fmt.Sprintf("PORT=%d\n", port))
	}
}

// TestShellOriginalData: the original's ways to name an instance's directory find its data.
func TestShellOriginalData(t *testing.T) {
	t.Parallel()
	toml := "[instances]\nbyid = [\"both\"]\ntwin = [\"both\"]\n"
	for name, form := range map[string]string{"named": "{name}/{id}", "literal": "literal/{id}", "byid": "{id}", "twin": "{id}"} {
		toml += fmt.Sprintf("[service.%s]\ncommand = \"./app\"\nenv = { DB = \"{data_dir}/%s/app.db\" }\n", name, form)
	}
	kept := map[string]string{"~/d/both/app.db": "shared", "~/d/clash/app.db": "older", "~/d/removed/a/app.db": "remains", "~/d/named/a/app.db": "original"}
	l := newLaptop(t, toml, kept)
	for name, text := range map[string]string{
		"literal/a/app.db": "original", "named/deep/named/deep/app.db": "released", "byid/deep/deep/app.db": "released",
		"a/app.db": "original", "a/a/upload": "too", "byid/a/.cache/x": "", "byid/clash/app.db": "newer",
	} {
		l.put("~/d/"+name, text)
	}
	l.start()
	for host, want := range map[string]string{
		"a.named": "original", "a.literal": "original", "a.byid": "original", "deep.named": "released", "deep.byid": "released",
		"both.byid": absent, "both.twin": absent, "clash.byid": "newer", "named.byid": absent, "removed.byid": absent,
	} {
		l.sees(host, map[string]string{"$DB": want})
	}
	l.has("write", l.file("a.byid", "$DB", "changed"), "changed")
	l.run("restart", "byid:a") // its folder "a" is not the deeper path
	l.sees("a.byid", map[string]string{"$DB": "changed", "$HOME/a/upload": "too"})
	l.soon("nothing was moved from ~/d/both, because the services byid and twin share the id both", l.logs.String)
	for name, want := range kept {
		got, err := os.ReadFile(l.at(name))
		l.must(err)
		l.has(name, string(got), want)
	}
}
