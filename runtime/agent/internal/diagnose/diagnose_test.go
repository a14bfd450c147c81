package diagnose

import (
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"

	"github.com/tenement-fleet/tenement/runtime/driver"
)

// In each output, » marks the line that names the error.
var outputs = []string{
	"Traceback (most recent call last):\n  File \"app.py\", line 1, in <module>\n»ModuleNotFoundError: No module named 'flask'\n[7] [ERROR] Worker failed to boot.\ngunicorn.errors.HaltServer: <HaltServer>",
	"KeyError: 'X'\n»django.core.exceptions.ImproperlyConfigured: Set X",
	"  throw err;\n»Error: Cannot find module 'express'\n    at Module._load (node:internal)\n  code: 'MODULE_NOT_FOUND',\nNode.js v20\nnpm error command failed",
	"Exception in thread \"main\" java.lang.RuntimeException: no\n\tat A.main(A.java:3)\n»Caused by: java.net.BindException: in use\n\t... 3 more",
	"»app.rb:1:in `require': cannot load such file -- sinatra (LoadError)\n\tfrom app.rb:1:in `<main>'",
	"»PHP Fatal error:  Uncaught Error: no\nStack trace:\n#0 {main}",
	"»panic: nil map\n\ngoroutine 1 [running]:\nmain.main()\nexit status 2",
	"»12:00 UTC [2] FATAL:  could not create lock file\n12:00 UTC [2] LOG:  database system is shut down",
	"»sh: 1: next: not found",
	"# x\n»./m.go:3:85: undefined: port",
	"»src/s.ts(1,7): error TS2322: Type 'string' is not assignable\nFound 1 error.",
	"npm error code EUSAGE\n»npm error The `npm ci` command can only install with an existing package-lock.json\nnpm error A complete log",
	"listening\nbye",
}

func TestSecretWithBraces(t *testing.T) {
	p := Program{Secrets: Secrets(map[string]string{"P": "ab{brace}id}#c"}, []string{"P"})}
	if got := p.Mask("bad ab{id}#c"); got != "bad ***" {
		t.Errorf("got %q", got)
	}
}

func TestErrorLine(t *testing.T) {
	for _, text := range outputs {
		_, want, _ := strings.Cut(text, "»")
		want, _, _ = strings.Cut(want, "\n")
		if got, _ := (Program{}).Explain(strings.Split(strings.Replace(text, "»", "", 1), "\n")); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func confined() Program {
	return Program{
		Spec:    driver.Spec{Dir: "/no/app", Writable: []string{"tmp"}, Env: []string{"PATH=/opt/bin"}},
		Secrets: Secrets(map[string]string{"A": "hunter2"}, []string{"A"}),
		Unseen: func(_ driver.Spec, path string) string {
			if strings.HasPrefix(path, "/opt/") {
				return path
			}
			return ""
		},
	}
}

func TestAdvice(t *testing.T) {
	for line, want := range map[string]string{
		"OSError: [Errno 30] Read-only file system: '/no/app/instance'": `writable = ["tmp", "instance"]`,
		"Error: EROFS: read-only file system, open 'uploads/a.png'":     `writable = ["tmp", "uploads"]`,
		"OperationalError: attempt to write a readonly database":        "{data_dir}",
		"Error: ENOENT: no such file or directory, open '/opt/x'":       `mounts = ["/opt/x"]`,
		"sh: 1: ffmpeg: not found":                                      `mounts = ["/opt/bin/ffmpeg"]`,
		"open /opt/.ssh/id: no such file":                               "",
		"python3: can't open file '/opt/My App/a.py'":                   `mounts = ["/opt/My App/a.py"]`,
		"loaded /opt/x": "",
	} {
		if _, got := confined().Explain([]string{line}); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
}

func TestBuildWithoutDevDependencies(t *testing.T) {
	for _, build := range []bool{true, false} {
		p := Program{Spec: driver.Spec{AppWritable: build, Env: []string{"NODE_ENV=production"}}}
		if _, got := p.Explain([]string{"sh: 1: tsc: not found"}); strings.Contains(got, "--include=dev") != build {
			t.Errorf("build %t: got %q", build, got)
		}
	}
}

func TestLowPort(t *testing.T) {
	for port, want := range map[string]bool{"80": true, "5432": false} {
		p := confined()
		p.Spec.Env = []string{"PORT=" + port}
		if _, got := p.Explain([]string{"PermissionError: [Errno 13] Permission denied"}); strings.Contains(got, "from 1024 on") != want {
			t.Errorf("port %s: got %q", port, got)
		}
	}
}

func FuzzExplain(f *testing.F) {
	for _, text := range append(outputs, "\x1b[31mError: hunter2\a\xff", "Error: hun\x1b[0mter2", "Error: "+strings.Repeat("é", 900)) {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		line, advice := confined().Explain(strings.Split(text, "\n"))
		all := line + " " + advice
		if strings.Contains(all, "hunter2") || !utf8.ValidString(all) || strings.ContainsFunc(all, unicode.IsControl) || utf8.RuneCountInString(line) > mostRunes+1 {
			t.Errorf("got %q", all)
		}
	})
}
