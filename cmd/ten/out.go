package main

import (
	"fmt"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/internal/durable"
)

// outFlag adds a flag that writes a command's secret to a file, instead of printing it. Others
// could read the file of a redirection.
func outFlag(cmd *cobra.Command, file *string) {
	cmd.Flags().StringVar(file, "out", "", "write it to this `file`, which only you can read, instead of printing it")
	must(cmd.MarkFlagFilename("out"))
}

// keep writes a secret to a file that only its owner can read.
func (a *app) keep(file, text string) error {
	if err := durable.WriteFile(file, []byte(text+"\n"), 0o600); err != nil {
		return fmt.Errorf("write %s: %w", filepath.Base(file), err)
	}
	if !a.json {
		a.note("wrote %s, which only you can read", cleanText(file))
	}
	return nil
}
