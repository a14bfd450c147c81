package api

import (
	"context"
	"io"
	"strings"
)

// ExecRequest names a command to run in an instance's surroundings.
type ExecRequest struct {
	// Command is the program and its arguments. No shell reads them.
	Command []string `json:"command"`
	// Terminal gives the command a terminal of this size. Without it the command gets pipes.
	Terminal *WindowSize `json:"terminal,omitempty"`
	// Term is the value of TERM for a command with a terminal.
	Term string `json:"term,omitempty"`
}

// WindowSize is the size of a terminal, in characters.
type WindowSize struct {
	Rows    uint16 `json:"rows"`
	Columns uint16 `json:"columns"`
}

// Validate checks a request. Its errors quote no argument, because arguments may hold secrets.
func (r *ExecRequest) Validate() error {
	var c fieldChecks
	check(&c, len(r.Command) > 0 && r.Command[0] != "", "command", "", "a program and its arguments")
	check(&c, !strings.Contains(strings.Join(r.Command, ""), "\x00"), "command", "a NUL byte", "text")
	check(&c, len(r.Term) <= 64 && !strings.Contains(r.Term, "\x00"), "term", r.Term[:min(len(r.Term), 65)], "a name such as xterm-256color")
	if len(r.Command) > 0 { // the program's name is logged, and a variable's value may be a secret
		name, _, variable := strings.Cut(r.Command[0], "=")
		check(&c, !variable || strings.Contains(name, "/"), "command", name+"=…", "a program: put env before the variables")
	}
	return c.err()
}

// ExecStreams connects a command to its user.
type ExecStreams struct {
	// Stdin may be nil. One Read may still be under way after the command has ended.
	Stdin io.Reader
	// Stdout gets all output of a command with a terminal.
	Stdout, Stderr io.Writer
	// Resized delivers the terminal's new sizes. It may be nil.
	Resized <-chan WindowSize
}

// ExecFunc runs a command in an instance's surroundings and returns its exit code, which is 128 + n
// after signal n. The end of ctx ends the command.
type ExecFunc func(ctx context.Context, ref Ref, req ExecRequest, streams ExecStreams) (code int, err error)
