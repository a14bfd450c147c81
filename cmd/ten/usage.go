package main

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
)

// usageTemplate is the help of a command below its text. It is cobra's, without the global flags.
const usageTemplate = `Usage:
  {{if .Annotations.alone}}{{.CommandPath}} [{{.Annotations.alone}}]{{else if .HasAvailableSubCommands}}{{.CommandPath}} COMMAND{{else}}{{.UseLine}}{{end}}{{if .HasExample}}

Examples:
{{.Example}}{{end}}{{if .HasAvailableSubCommands}}{{$all := .Commands}}{{if not .Groups}}

Commands:{{range $all}}{{if .IsAvailableCommand}}
  {{rpad .Name .NamePadding}} {{.Short}}{{end}}{{end}}{{else}}{{range $group := .Groups}}

{{.Title}}{{range $all}}{{if and (eq .GroupID $group.ID) .IsAvailableCommand}}
  {{rpad .Name .NamePadding}} {{.Short}}{{end}}{{end}}{{end}}{{end}}{{end}}{{if .HasAvailableLocalFlags}}

Flags:
{{.LocalFlags.FlagUsagesWrapped 80 | trimTrailingWhitespaces}}{{end}}{{if .HasHelpSubCommands}}

Further help:{{range .Commands}}{{if .IsAdditionalHelpTopicCommand}}
  ten help {{rpad .Name .NamePadding}}  {{.Short}}{{end}}{{end}}{{end}}
`

// between checks the number of arguments. Its error names the command's usage. Most < 0 is any number.
func between(least, most int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		switch {
		case len(args) >= least && (most < 0 || len(args) <= most):
			return nil
		case most == 0:
			return fmt.Errorf("'%s' takes no arguments, got %q", cmd.CommandPath(), args[0])
		case len(args) == 0:
			return fmt.Errorf("missing arguments, want '%s'", usage(cmd))
		default:
			return fmt.Errorf("got %q, want '%s'", strings.Join(args, " "), usage(cmd))
		}
	}
}

// usage returns the usage of a command in one line.
func usage(cmd *cobra.Command) string { return strings.TrimSuffix(cmd.UseLine(), " [flags]") }

// group makes cmd a command that only has subcommands. The error for an unknown one names similar
// ones.
func group(cmd *cobra.Command, subs ...*cobra.Command) *cobra.Command {
	cmd.AddCommand(subs...)
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			return nil
		}
		return unknownCommand(cmd, args[0])
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
	return cmd
}

// alone makes a group whose command also does something by itself.
func alone(cmd *cobra.Command, subs ...*cobra.Command) *cobra.Command {
	run := cmd.RunE
	group(cmd, subs...)
	cmd.RunE = run
	cmd.Annotations = map[string]string{"alone": "COMMAND"} // what may follow, for the help
	return cmd
}

// imageHint is for those who come from Docker.
const imageHint = "'ten deploy NAME --image REF' pulls and runs a container image"

func unknownCommand(parent *cobra.Command, name string) error {
	if !parent.HasParent() && slices.Contains([]string{"pull", "image", "images"}, name) {
		return fmt.Errorf("unknown command %q for %q; %s", name, parent.CommandPath(), imageHint)
	}
	return fmt.Errorf("unknown command %q for %q%s", name, parent.CommandPath(), didYouMean(parent, name))
}

// didYouMean names the subcommands with a similar name or meaning.
func didYouMean(parent *cobra.Command, name string) string {
	parent.SuggestionsMinimumDistance = 2
	near := sameMeaning(parent, name)
	if len(near) == 0 {
		near = parent.SuggestionsFor(name)
	}
	if len(near) == 0 {
		return ""
	}
	for i, n := range near {
		near[i] = strconv.Quote(n)
	}
	return "; did you mean " + strings.Join(near, " or ") + "?"
}

// otherWords are the names that other tools have for these commands. The whole command lines
// are for words after 'ten backup'.
var otherWords = map[string][]string{
	"ps":      {"instances"},
	"top":     {"stats", "usage"},
	"health":  {"check"},
	"serve":   {"up", "daemon"},
	"open":    {"dashboard", "ui", "web"},
	"spawn":   {"create", "wake"},
	"stop":    {"kill", "down", "sleep"},
	"rm":      {"remove", "delete", "destroy", "purge"},
	"service": {"apply", "define"},
	"install": {"enable", "setup"},
	"config":  {"validate", "show"},
	"debug":   {"support", "bugreport", "diagnose"},
	"history": {"audit", "timeline"},
	"certs":   {"certificates", "tls", "ssl", "https", "acme"},
	"alerts":  {"alarms", "notify", "notifications", "receivers"},

	"registry": {"login", "logout", "registries"},

	"ten backup":        {"now", "create", "run", "start"},
	"ten backup set":    {"init", "setup", "enable"},
	"ten backup status": {"check", "verify"},
	"ten restore":       {"restore"},
}

// sameMeaning returns the subcommands that other tools call by this name.
func sameMeaning(parent *cobra.Command, name string) []string {
	if parent.HasParent() {
		for line, words := range otherWords {
			if parent.Name() == "backup" && strings.HasPrefix(line, "ten ") && slices.Contains(words, name) {
				return []string{line}
			}
		}
		return nil
	}
	var out []string
	for _, sub := range parent.Commands() {
		if slices.Contains(otherWords[sub.Name()], name) {
			out = append(out, sub.Name())
		}
	}
	return out
}

// flagError rewords an error of the flags' parser.
func flagError(cmd *cobra.Command, err error) error {
	if _, ok := errors.AsType[*strconv.NumError](err); ok {
		text, _, _ := strings.Cut(err.Error(), ": strconv.")
		return fmt.Errorf("%s: want a whole number", text)
	}
	if unknown, ok := errors.AsType[interface {
		error
		GetSpecifiedName() string
	}](err); ok && strings.HasPrefix(err.Error(), "unknown flag") {
		err = fmt.Errorf("unknown flag --%s%s", unknown.GetSpecifiedName(), nearFlag(cmd, unknown.GetSpecifiedName()))
	}
	if cmd.CommandPath() == "ten run" && strings.HasPrefix(err.Error(), "unknown ") && !strings.HasSuffix(err.Error(), "?") {
		return fmt.Errorf("%w; %s", err, imageHint) // most likely a flag of 'docker run'
	}
	return err
}

var flagNames = regexp.MustCompile(`(?m)^\s+(?:-\w, )?(--[a-z-]+)`)

// nearFlag is didYouMean for the flags of a command.
func nearFlag(cmd *cobra.Command, name string) string {
	flags := &cobra.Command{}
	for _, m := range flagNames.FindAllStringSubmatch(cmd.Flags().FlagUsages(), -1) {
		flags.AddCommand(&cobra.Command{Use: m[1], Run: func(*cobra.Command, []string) {}})
	}
	return strings.ReplaceAll(didYouMean(flags, "--"+name), `"`, "")
}

// helpCommand is cobra's, but an unknown command is an error.
func helpCommand() *cobra.Command {
	return &cobra.Command{
		Use: "help [COMMAND]", Short: "Explain a command or a topic",
		Example: "  ten help deploy\n  ten help exit-codes",
		ValidArgsFunction: func(cmd *cobra.Command, args []string, prefix string) ([]cobra.Completion, cobra.ShellCompDirective) {
			var names []string
			if at, _, err := cmd.Root().Find(args); err == nil {
				for _, sub := range at.Commands() {
					if sub.IsAvailableCommand() || sub.IsAdditionalHelpTopicCommand() {
						names = append(names, cobra.CompletionWithDesc(sub.Name(), sub.Short))
					}
				}
			}
			return matching(names, nil, prefix), noFiles
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			at, rest, err := cmd.Root().Find(args)
			if err == nil && len(rest) > 0 {
				err = unknownCommand(at, rest[0])
			}
			if err != nil {
				return &usageError{cmd: cmd.Root().CommandPath(), err: err}
			}
			at.InitDefaultHelpFlag() // so that it is listed
			return at.Help()
		},
	}
}

// refused makes a usage error of what a command finds wrong with its arguments.
func refused(cmd *cobra.Command, err error) error {
	return &usageError{cmd: cmd.CommandPath(), err: err}
}
