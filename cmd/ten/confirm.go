package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

var errDeclined = errors.New("not confirmed: nothing was done")

// confirm asks on the terminal before something that can't be undone. Without a terminal it takes
// --yes alone for an answer.
func (a *app) confirm(cmd *cobra.Command, question string, yes bool) error {
	if yes {
		return nil
	}
	if !a.screen.in || !a.screen.err {
		return refused(cmd, fmt.Errorf("this asks '%s', and there is no terminal to ask on: say --yes", cleanText(question)))
	}
	_, _ = fmt.Fprintf(a.stderr, "%s [y/N] ", cleanText(question)) // if this fails, no answer will come either
	line, err := interruptible(cmd.Context(), func() (string, error) { return bufio.NewReader(a.stdin).ReadString('\n') })
	switch strings.ToLower(strings.TrimSpace(line)) {
	case "y", "yes":
		return nil
	}
	if err != nil {
		a.note("")
	}
	if isCanceled(err) {
		return err
	}
	return errDeclined
}

// interruptible returns what read returns, or the error of ctx. Nothing can cancel a read from a
// terminal, so after Ctrl-C the goroutine stays until the process ends.
func interruptible[T any](ctx context.Context, read func() (T, error)) (none T, _ error) {
	var value T
	done := make(chan error, 1)
	go func() {
		var err error
		value, err = read()
		done <- err
	}()
	select {
	case err := <-done:
		return value, err
	case <-ctx.Done():
		return none, ctx.Err()
	}
}
