package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"unicode/utf8"

	"golang.org/x/term"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/typed"
)

// No error of this file repeats its input: any part of that may be a secret.

const (
	envFileUsage = "`file` with lines NAME=VALUE that become secret variables; - is standard input"
	maxEnvInput  = 512 << 10
)

var validVariable = regexp.MustCompile(`^` + typed.NamePattern + `$`)

// readVariables returns the variables of 'ten env set', and the names of the secret ones.
func (a *app) readVariables(ctx context.Context, words []string, file string) (env map[string]string, secret []string, err error) {
	if env, err = a.readEnvFile(ctx, file); err != nil {
		return nil, nil, err
	}
	secret = variableNames(env, nil)
	var asked []string
	for i, word := range words {
		name, value, given := strings.Cut(word, "=")
		if !validVariable.MatchString(name) {
			return nil, nil, fmt.Errorf("variable %d has no valid name: want NAME=VALUE, or NAME alone for a secret", i+1)
		}
		if env[name] = value; !given {
			asked = append(asked, name)
		}
	}
	switch {
	case len(env) == 0:
		return nil, nil, errors.New("no variables: want NAME=VALUE, NAME or --env-file")
	case !a.screen.in && (len(asked) > 1 || len(asked) == 1 && file == "-"):
		return nil, nil, errors.New("standard input holds one value; --env-file takes several secrets")
	}
	for _, name := range asked {
		if env[name], err = a.readSecret(ctx, name); err != nil {
			return nil, nil, err
		}
	}
	return env, append(secret, asked...), nil
}

// readSecret returns the value of a secret variable, which must not be empty.
func (a *app) readSecret(ctx context.Context, name string) (string, error) {
	value, err := a.readHidden(ctx, "Value of "+cleanText(name))
	if err != nil {
		return "", fmt.Errorf("read the value of %s: %w", name, err)
	}
	if value == "" {
		return "", fmt.Errorf("got no value for %s; %[1]s= sets an empty one", name)
	}
	return value, nil
}

// readHidden asks for a value on the terminal without showing it. Without a terminal it reads all of
// standard input but the last line end.
func (a *app) readHidden(ctx context.Context, prompt string) (string, error) {
	read := func() ([]byte, error) { return readBounded(a.stdin) }
	if tty, ok := a.stdin.(*os.File); ok && a.screen.in {
		fd := int(tty.Fd())
		if state, err := term.GetState(fd); err == nil {
			defer func() { _ = term.Restore(fd, state) }() // Ctrl-C would leave the echo off
		}
		fmt.Fprintf(a.stderr, "%s (one line, not shown): ", prompt)
		defer a.note("")
		read = func() ([]byte, error) { return term.ReadPassword(fd) }
	}
	b, err := interruptible(ctx, read)
	return strings.TrimSuffix(strings.TrimSuffix(typed.Decode(b), "\n"), "\r"), err
}

func readBounded(r io.Reader) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(r, maxEnvInput+1))
	switch {
	case len(b) > maxEnvInput:
		return nil, errors.New("it is longer than 512 KiB")
	case !utf8.ValidString(typed.Decode(b)): // JSON would change it
		return nil, errors.New("it is no text; encode it, for example with base64")
	default:
		return b, err
	}
}

// readEnvFile returns the variables of a file; an empty map without a name.
func (a *app) readEnvFile(ctx context.Context, name string) (map[string]string, error) {
	in := a.stdin
	switch name {
	case "":
		return map[string]string{}, nil
	case "-":
	default:
		f, err := os.Open(name)
		if err != nil {
			return nil, fmt.Errorf("read --env-file: %w", err)
		}
		defer func() { _ = f.Close() }() // only read
		in = f
	}
	b, err := interruptible(ctx, func() ([]byte, error) { return readBounded(in) })
	if err != nil {
		return nil, fmt.Errorf("read --env-file: %w", err)
	}
	env, err := typed.Env(typed.Decode(b))
	if err != nil {
		return nil, fmt.Errorf("read --env-file: %w", err)
	}
	for name, value := range env {
		env[name] = api.Literal(value) // a password may hold {id}
	}
	if _, ok := env["PORT"]; ok { // a laptop's .env usually has it, and no instance would start with it
		delete(env, "PORT")
		a.tell("note", "PORT of --env-file is left out: each instance gets its port from its server")
	}
	return env, err
}
