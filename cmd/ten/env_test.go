package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

const envSample = "# comment\r\n\nexport A = a b # c\nB=p#$x=\nC='1\\n\n2' # c\nD=\"1\\n\\\" # 2\"\nE=\nF= # c\nG=#fff"

func TestParseEnvFile(t *testing.T) {
	want := map[string]string{"A": "a b", "B": "p#$x=", "C": "1\\n\n2", "D": "1\n\" # 2", "E": "", "F": "", "G": "#fff"}
	if got, err := parseEnvFile(envSample); err != nil || !maps.Equal(got, want) {
		t.Errorf("got %q, %v", got, err)
	}
	for _, bad := range []string{"sesame", "A='sesame", `A="x"sesame`, "=sesame"} {
		if _, err := parseEnvFile("X='1\n2'\n" + bad); err == nil || !strings.Contains(err.Error(), "line 3") || strings.Contains(err.Error(), "sesame") {
			t.Errorf("%s: got %v", bad, err)
		}
	}
}

// Any text yields valid names or an error, and survives as a quoted value.
func FuzzParseEnvFile(f *testing.F) {
	f.Add(envSample)
	f.Add("A=\"\\")
	f.Fuzz(func(t *testing.T, text string) {
		env, _ := parseEnvFile(text)
		for name := range env {
			if !validVariable.MatchString(name) {
				t.Errorf("name %q", name)
			}
		}
		env, err := parseEnvFile(`A="` + strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`).Replace(text) + `"`)
		if utf8.ValidString(text) && (err != nil || env["A"] != text) {
			t.Errorf("got %q, %v", env, err)
		}
	})
}

func TestSecretFromStandardInput(t *testing.T) {
	a := &app{stdin: strings.NewReader("two\nlines\n")}
	env, secret, err := a.readVariables(t.Context(), []string{"A=b=c", "KEY"}, "")
	if err != nil || !maps.Equal(env, map[string]string{"A": "b=c", "KEY": "two\nlines"}) || !slices.Equal(secret, []string{"KEY"}) {
		t.Errorf("got %q, secret %q, %v", env, secret, err)
	}
}

// ctrlC is a terminal at which the user presses Ctrl-C instead of answering.
type ctrlC struct {
	press  context.CancelCauseFunc
	closed <-chan struct{}
}

func (c ctrlC) Read([]byte) (int, error) {
	c.press(&signalError{os.Interrupt})
	<-c.closed
	return 0, io.EOF
}

func TestQuestionAboutSecretsSendsNothing(t *testing.T) {
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	w := newWorld(t)
	w.tty = true
	if err := os.WriteFile(filepath.Join(w.dir, ".env"), []byte("KEY=sesame\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, want := range []int{exitError, exitInterrupted} {
		ctx, cancel := context.WithCancelCause(t.Context())
		defer cancel(nil)
		var out bytes.Buffer
		a := w.app(&out, &out)
		if a.stdin = strings.NewReader("\n"); want == exitInterrupted {
			a.stdin = ctrlC{cancel, t.Context().Done()}
		}
		if code := a.execute(ctx, []string{"push", w.dir}); code != want || !strings.Contains(out.String(), "[y/N]") || len(w.server.asked) > 0 {
			t.Errorf("exit %d, want %d, after requests %q:\n%s", code, want, w.server.asked, &out)
		}
	}
}

func TestBuildOutputIsCleaned(t *testing.T) {
	var stderr bytes.Buffer
	out := &buildOutput{app: &app{stderr: &stderr}}
	for _, part := range []string{"one\r\ntw", "o\x1b[2J\nrest"} {
		fmt.Fprint(out, part)
	}
	if out.flush(); stderr.String() != "build: one\nbuild: two\\x1b[2J\nbuild: rest\n" {
		t.Errorf("got %q", &stderr)
	}
}
