package main

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// helpWidth is the number of columns that help fits.
const helpWidth = 80

// withoutJSON lists the commands that print no JSON.
var withoutJSON = []string{"serve", "exec", "caddy", "completion", "help"}

// printHelp prints the help of a command or a topic.
func printHelp(cmd *cobra.Command, _ []string) {
	var parts []string
	for _, p := range paragraphs(cmd) {
		if !indented(p) {
			p = fill(p)
		}
		parts = append(parts, p)
	}
	if cmd.Runnable() || cmd.HasSubCommands() {
		parts = append(parts, strings.TrimSpace(cmd.UsageString()), helpFooter(cmd))
	}
	fmt.Fprintln(cmd.OutOrStdout(), strings.Join(parts, "\n\n"))
}

func helpFooter(cmd *cobra.Command) string {
	switch {
	case !cmd.HasParent():
		return "'ten COMMAND --help' tells more about a command."
	case slices.Contains(withoutJSON, strings.Fields(cmd.CommandPath())[1]):
		return "This command prints no JSON. 'ten help' lists the global flags."
	default:
		return "Global flags: --server --token --data-dir --json --no-color; see 'ten help'."
	}
}

// paragraphs returns the description of a command.
func paragraphs(cmd *cobra.Command) []string {
	return strings.Split(strings.TrimSpace(cmp.Or(cmd.Long, cmd.Short)), "\n\n")
}

// indented reports whether a paragraph is a table or an example, which keeps its lines.
func indented(paragraph string) bool {
	return strings.Contains("\n"+paragraph, "\n ") || strings.Contains(paragraph, "\t")
}

var quotedCommand = regexp.MustCompile(`'ten [^']*'`)

// fill breaks a paragraph into lines. A quoted command stays on one line, so that it can be copied.
func fill(paragraph string) string {
	const glue = "\x00"
	text := quotedCommand.ReplaceAllStringFunc(wrap(paragraph, 0, "", ""), func(command string) string {
		return strings.ReplaceAll(command, " ", glue)
	})
	return strings.ReplaceAll(wrap(text, helpWidth, "", ""), glue, " ")
}

// documented returns a command and all the commands and topics below it that help lists.
func documented(cmd *cobra.Command) []*cobra.Command {
	all := []*cobra.Command{cmd}
	for _, sub := range cmd.Commands() {
		if sub.IsAvailableCommand() || sub.IsAdditionalHelpTopicCommand() {
			all = append(all, documented(sub)...)
		}
	}
	return all
}
