package config

import (
	"strings"
	"testing"
)

// TestShellWords: who writes a command as for a shell is told that none reads it.
func TestShellWords(t *testing.T) {
	for command, want := range map[string]string{
		`command = "app --bind 0.0.0.0:$PORT"`:             "service.a.command: no shell reads it, so $PORT stays as it is",
		`command = "app migrate && app serve"`:             `service.a.command: no shell reads it, so the program is given "&&" as it is`,
		`command = "app ~/site"`:                           "service.a.command: no shell reads it, so ~ stays",
		`command = "app --price $5"`:                       "",
		"command = \"sh\"\nargs = [\"-c\", \"app $PORT\"]": "",
		"command = \"app\"\nargs = [\"$PORT\", \"|\"]":     "",
	} {
		c, _ := load(t, "[service.a]\n"+command+"\n")
		if got := strings.Join(c.Warnings, "\n"); (got == "") != (want == "") || !strings.HasPrefix(got, want) {
			t.Errorf("%s: got %q, want %q", command, got, want)
		}
	}
	for command, want := range map[string]string{"cd site && app": "(no shell reads it: write sh -c", "DEBUG=1 app": "(variables such as DEBUG belong below"} {
		c, _ := load(t, "[service.a]\ncommand = \""+command+"\"\n")
		if got := c.Missing.Error(); !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", command, got, want)
		}
	}
}

func TestSyntaxHints(t *testing.T) {
	for line, want := range map[string]string{
		"command = python3 app.py": "put text in quotes", "command = node app.js": "put text in quotes", "command = flask run": "put text in quotes",
		"idle_timeout = 5m": "put text in quotes", "socket = {data_dir}/s": `socket = "…"`, "writable = [media]": `["a", "b"]`,
		"env = { A = b }": `{ A = "b" }`, "storage_persist = True": "true or false",
		"# caf\xe9": "as UTF-8", "// a = 1": "begins with #", "; note": "begins with #", "\u00a0idle_timeout = 3": "invisible character",
	} {
		if _, _, err := Parse([]byte("[service.a]\n"+line+"\n"), ""); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", line, err, want)
		}
	}
}
