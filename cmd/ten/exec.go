package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/tenement-fleet/tenement/api"
)

// commandExit is the exit code of the command that 'ten exec' ran.
type commandExit int

func (e commandExit) Error() string { return "exit code " + strconv.Itoa(int(e)) }

func (a *app) execCommand() *cobra.Command {
	var noTerminal, noInput bool
	cmd := &cobra.Command{
		Use: "exec SERVICE:ID -- COMMAND [ARG...]", Short: "Run a command in an instance's surroundings",
		Long: `Runs a command with an instance's user, isolation, limits, environment, working
directory and data, on the server that has the instance. The instance may run,
sleep or have failed: it is neither woken nor stopped. It needs an admin token.

The command gets a terminal if ten's input and output are one. ten exits with
the command's exit code. The command ends when ten or the server ends, and when
the instance is removed or moves to another server.`,
		Example: "  ten exec notes:alice -- python3 manage.py migrate\n  ten exec notes:alice -- sh\n" +
			"  ten exec notes:alice -- sh -c 'sqlite3 $HOME/notes.db' < dump.sql",
		Args:              between(2, -1),
		ValidArgsFunction: complete(1, a.instanceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			ref, err := api.ParseRef(args[0])
			if err == nil && cmd.ArgsLenAtDash() != 1 { // or ten would take the command's flags for its own
				err = errors.New("put -- between the instance and the command")
			}
			if err != nil {
				return refused(cmd, err)
			}
			streams := api.ExecStreams{Stdin: a.stdin, Stdout: a.stdout, Stderr: a.stderr}
			if noInput {
				streams.Stdin = nil
			}
			return a.runCommand(cmd.Context(), ref, args[1:], streams, a.screen.in && a.screen.out && !noTerminal && !noInput)
		},
	}
	cmd.Flags().BoolVarP(&noTerminal, "no-tty", "T", false, "give the command pipes, not a terminal")
	cmd.Flags().BoolVarP(&noInput, "no-stdin", "n", false, "give the command no input, as a shell loop needs")
	cmd.Flags().BoolP("interactive", "i", false, "change nothing: the command gets input anyway")
	cmd.Flags().BoolP("tty", "t", false, "change nothing: in a terminal the command gets one anyway")
	return cmd
}

func (a *app) runCommand(ctx context.Context, ref api.Ref, command []string, streams api.ExecStreams, terminal bool) error {
	c, err := a.connect()
	if err != nil {
		return &usageError{cmd: "ten", err: err}
	}
	defer c.Close()
	req := api.ExecRequest{Command: command}
	if terminal {
		if _, err := c.Instance(ctx, ref); api.CodeOf(err) != api.CodeNotFound && err != nil { // finds a server while Ctrl-C still works
			return err
		}
		req.Terminal, req.Term = new(windowSize()), a.getenv("TERM")
		sizes, restore, err := lendTerminal(ctx, *req.Terminal)
		if err != nil {
			return err
		}
		defer restore()
		streams.Resized = sizes
	}
	code, err := c.Exec(ctx, ref, req, streams)
	switch {
	case err != nil && ctx.Err() != nil:
		return ctx.Err()
	case code != 0:
		return &toldError{commandExit(code)}
	}
	return err
}

// resizeEvery is how often the window is measured. Windows has no signal for a new size.
const resizeEvery = 100 * time.Millisecond

// lendTerminal has the terminal pass on every key, and reports its new sizes, until restore is called.
func lendTerminal(ctx context.Context, last api.WindowSize) (_ <-chan api.WindowSize, restore func(), _ error) {
	fd := int(os.Stdin.Fd())
	before, err := term.MakeRaw(fd)
	if err != nil {
		return nil, nil, fmt.Errorf("set up terminal: %w", err)
	}
	ctx, cancel := context.WithCancel(ctx)
	sizes := make(chan api.WindowSize)
	var wg sync.WaitGroup
	wg.Go(func() {
		for ctx.Err() == nil {
			size, changed := windowSize(), sizes
			if size == last {
				changed = nil
			}
			select {
			case changed <- size:
				last = size
			case <-time.After(resizeEvery):
			case <-ctx.Done():
			}
		}
	})
	return sizes, func() {
		cancel()
		wg.Wait()
		_ = term.Restore(fd, before) // the terminal may be gone
	}, nil
}

func windowSize() api.WindowSize {
	columns, rows, err := term.GetSize(int(os.Stdout.Fd()))
	if err != nil || columns == 0 {
		columns, rows = 80, 24
	}
	return api.WindowSize{Rows: uint16(rows), Columns: uint16(columns)}
}
