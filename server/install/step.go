package install

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
)

// Action is a kind of [Step].
type Action string

// The actions.
const (
	Directory Action = "make directory"
	Write     Action = "write"
	Copy      Action = "copy"
	Remove    Action = "remove"
	Purge     Action = "remove all of" // can't be undone
	Kill      Action = "kill what is left in"
	Run       Action = "run"
)

// Step is one thing that is done to a machine.
type Step struct {
	Do   Action `json:"do"`
	Path string `json:"path,omitempty"`
	Text string `json:"text,omitempty"` // of the file, or the input of the command
	From string `json:"from,omitempty"` // the source of the text; for a copy a file
	Mode uint32 `json:"mode,omitempty"` // of the file; 0: 0644
	// Command is the command to run. Beside another action it runs after the change, and again
	// after its undo.
	Command []string `json:"command,omitempty"`
	// Environment is a file with more variables for Command. It need not exist.
	Environment string `json:"environment,omitempty"`
	// Undo is the command that undoes Command, even a failed one.
	Undo []string `json:"undo,omitempty"`
}

// String describes the step in a line.
func (s *Step) String() string {
	command := strings.Join(s.Command, " ")
	if s.Do == Run {
		return "run " + command
	}
	out := string(s.Do) + " " + s.Path
	if s.Do == Copy {
		out = "copy " + s.From + " to " + s.Path
	}
	if command != "" {
		out += ", then run " + command
	}
	return out
}

// undo undoes a step; nil if there is nothing to undo.
type undo func(context.Context) error

// Apply carries out steps in their order. When one fails, it undoes those before it, the last first.
func Apply(ctx context.Context, steps []Step) error {
	var done []undo
	for i := range steps {
		back, err := steps[i].apply(ctx)
		if back != nil {
			done = append(done, back)
		}
		if err == nil {
			err = ctx.Err()
		}
		if err == nil {
			continue
		}
		err = fmt.Errorf("%s: %w", &steps[i], err)
		for _, back := range slices.Backward(done) {
			if undoErr := back(context.WithoutCancel(ctx)); undoErr != nil {
				err = errors.Join(err, fmt.Errorf("take back what was done: %w", undoErr))
			}
		}
		return err
	}
	return nil
}

// apply carries out the step and returns its undo. A failed command has one too: it may have done
// half of its work.
func (s *Step) apply(ctx context.Context) (undo, error) {
	if s.Do == Run {
		var back undo
		if s.Undo != nil {
			back = func(ctx context.Context) error { return run(ctx, s.Undo, "") }
		}
		return back, run(ctx, s.Command, s.Text, environmentOf(s.Environment)...)
	}
	back, err := s.change(ctx)
	if err != nil || s.Command == nil {
		return back, err
	}
	return func(ctx context.Context) error {
		if back != nil {
			if err := back(ctx); err != nil {
				return err
			}
		}
		return run(ctx, s.Command, "")
	}, run(ctx, s.Command, "")
}

// run runs a command. Its error has the output.
func run(ctx context.Context, command []string, input string, environment ...string) error {
	cmd := exec.CommandContext(ctx, command[0], command[1:]...) //nolint:gosec // of a plan
	cmd.Stdin, cmd.Env = strings.NewReader(input), append(os.Environ(), environment...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s: %w\n%s", strings.Join(command, " "), err, bytes.TrimSpace(out))
	}
	return nil
}
