package e2e

import (
	"strings"
	"testing"
)

// TestCurrentLink: an app runs from a link to its newest release, with links into a shared folder.
// Its failures name their cause and none of its secrets.
func TestCurrentLink(t *testing.T) {
	toml := "[instances]\nleak = ['a']\nvariable = ['a']\ncrlf = ['a']\nunmounted = ['a']\nruby = ['a']\n"
	for name, keys := range map[string]string{
		"app":       "command = './app'\nwritable = ['media']\nmounts = ['~/www']",
		"leak":      "command = './leak'\nmounts = ['~/www']",
		"variable":  "command = 'KEY=a/hunter2 ./app'",
		"crlf":      "command = './crlf'",
		"unmounted": "command = './app'\nwritable = ['media']",
		"ruby":      "command = './ruby'",
	} {
		toml += "[service." + name + "]\nworkdir = '~/www/current'\nmax_restarts = 0\n" + keys + "\n"
	}
	forBothUsers(t, toml, map[string]string{
		"~/www/shared/.env": "API_KEY=hunter2", "~/www/shared/media/logo": "seed", "~/www/current": "-> ~/www/releases/1",
		"~/www/releases/1/.env":  "-> ../../shared/.env",
		"~/www/releases/1/media": "-> ~/www/shared/media",
		"~/www/releases/1/leak":  "#!/bin/sh\n. ./.env; echo Error: bad key $API_KEY; exit 1",
		"~/www/releases/1/ruby":  "#!/bin/sh\necho 'No such file or directory @ rb_sysopen - .env (Errno::ENOENT)'; exit 1",
		"~/www/releases/1/crlf":  "#!/bin/sh\r\n",
		"~/www/releases/2/page":  "two",
	}, func(l *laptop) {
		l.start()
		for name, want := range map[string]string{
			"leak:a": "bad key ***", "variable:a": "variables belong in env", "crlf:a": "Windows line endings",
			"unmounted:a": "shared/media exists on the server", "ruby:a": "shared/.env exists on the server",
		} {
			l.soon(want, func() string { return l.reason(name) })
		}
		l.has("upload", l.file("a.app", "media/new", "stored"), "stored")
		l.sees("b.app", map[string]string{"media/logo": "seed", "media/new": absent})
		l.put("~/www/current", "-> releases/2")
		l.run("restart", "app:a")
		l.sees("a.app", map[string]string{"page": "two", "media/new": "stored"})
		if log := l.logs.String(); strings.Contains(log, "hunter2") {
			l.t.Errorf("the server's log has a secret:\n%s", log)
		}
	})
}
