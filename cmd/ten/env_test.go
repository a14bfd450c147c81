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
)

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
	out := &buildOutput{app: &app{stderr: &stderr}, word: "build"}
	for _, part := range []string{"one\r\ntw", "o\x1b[2J\nrest"} {
		fmt.Fprint(out, part)
	}
	if out.flush(); stderr.String() != "build: one\nbuild: two\\x1b[2J\nbuild: rest\n" {
		t.Errorf("got %q", &stderr)
	}
}
