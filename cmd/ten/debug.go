package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/tenement-fleet/tenement/api/client"
	"github.com/tenement-fleet/tenement/internal/durable"
)

func (a *app) debugCommand() *cobra.Command {
	var file string
	cmd := &cobra.Command{
		Use: "debug", Short: "Collect what somebody needs to help, in one file without secrets",
		Long: `Collects from all servers: versions, configuration, the cluster's status and
objects, history, metrics, each server's own recent log, its goroutines and facts
about its machine. It works without a leader, and names the servers that do not
answer. README.txt in the archive lists the contents.

The archive holds no tokens, values of variables, arguments of commands,
credentials or output of programs. It does hold names, addresses and paths.`,
		Example: "  ten debug\n  ten debug -o /tmp/cluster.tar.gz", Args: between(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if file == "" {
				file = "ten-debug-" + a.now().UTC().Format("20060102-150405") + ".tar.gz"
			}
			if out, ok := a.stdout.(*os.File); ok && file == "-" && term.IsTerminal(int(out.Fd())) {
				return refused(cmd, errors.New("-o - would write an archive to the terminal: name a file, or redirect the output"))
			}
			var silent []string
			err := a.call(cmd.Context(), "collecting from all servers", waitTime, func(ctx context.Context, c *client.Client) error {
				collect := func(w io.Writer) (err error) {
					silent, err = c.Debug(ctx, w)
					return err
				}
				if file == "-" {
					return collect(a.stdout)
				}
				if err := durable.Write(file, 0o600, collect); err != nil {
					return fmt.Errorf("write %s: %w", file, err)
				}
				return nil
			})
			if err != nil {
				return err
			}
			if len(silent) > 0 && !a.json {
				a.note("no answer from %s: README.txt in the archive says why", cleanText(strings.Join(silent, ", ")))
			}
			if file == "-" {
				return nil
			}
			return a.printResult(map[string]any{"file": file, "silent": append([]string{}, silent...)}, "wrote %s, which only you can read", file)
		},
	}
	cmd.Flags().StringVarP(&file, "out", "o", "", "write this `file`; - is standard output (default ten-debug-TIME.tar.gz)")
	must(cmd.MarkFlagFilename("out"))
	return cmd
}
