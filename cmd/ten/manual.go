package main

import (
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

func pageName(cmd *cobra.Command) string { return strings.ReplaceAll(cmd.CommandPath(), " ", "-") }

// manPage returns the help of a command in the format of man(7). Cobra's generator is not used because
// it reads help as Markdown, which destroys the tables.
func manPage(cmd *cobra.Command, date time.Time) string {
	var b strings.Builder
	fmt.Fprintf(&b, ".TH %s 1 %s \"tenement %s\"\n.nh\n.ad l\n", strings.ToUpper(pageName(cmd)), date.UTC().Format(time.DateOnly), version)
	section := func(title, body string) {
		if body != "" {
			b.WriteString(".SH " + title + "\n" + body)
		}
	}
	section("NAME", roff(pageName(cmd)+" - "+cmd.Short))
	if cmd.HasAvailableSubCommands() {
		section("SYNOPSIS", roff(cmd.CommandPath()+" [COMMAND]"))
	} else if cmd.Runnable() {
		section("SYNOPSIS", roff(cmd.UseLine()))
	}
	section("DESCRIPTION", manText(paragraphs(cmd)...))
	var commands strings.Builder
	for _, sub := range documented(cmd) {
		if sub.Parent() == cmd {
			commands.WriteString(manItem(pageName(sub)+"(1)", sub.Short))
		}
	}
	section("COMMANDS", commands.String())
	section("OPTIONS", manFlags(cmd.LocalFlags()))
	section("EXAMPLES", manText(cmd.Example))
	if cmd.HasParent() {
		section("SEE ALSO", ".BR ten (1)\nlists the global options.\n")
	}
	return b.String()
}

func manText(paragraphs ...string) string {
	var parts []string
	for _, p := range paragraphs {
		if indented(p) {
			parts = append(parts, ".nf\n"+roff(p)+".fi\n")
		} else {
			parts = append(parts, roff(fill(p)))
		}
	}
	return strings.Join(parts, ".PP\n")
}

func manFlags(flags *pflag.FlagSet) string {
	var b strings.Builder
	flags.VisitAll(func(f *pflag.Flag) {
		one := pflag.NewFlagSet("", pflag.ContinueOnError)
		one.AddFlag(f)
		if name, text, shown := strings.Cut(strings.TrimSpace(one.FlagUsages()), "  "); shown {
			b.WriteString(manItem(name, text))
		}
	})
	return b.String()
}

func manItem(name, text string) string { return ".TP\n.B " + roff(name) + roff(fill(text)) }

var roffEscapes = strings.NewReplacer(`\`, `\e`, "-", `\-`, "'", `\(aq`, `"`, `\(dq`, "`", `\(ga`, "~", `\(ti`)

// roff escapes lines of text, so that man shows each character as it is typed.
func roff(text string) string {
	var b strings.Builder
	for line := range strings.Lines(roffEscapes.Replace(text)) {
		if strings.HasPrefix(line, ".") {
			b.WriteString(`\&`)
		}
		b.WriteString(strings.TrimSuffix(line, "\n") + "\n")
	}
	return b.String()
}
