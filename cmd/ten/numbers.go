package main

import (
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tenement-fleet/tenement/api"
)

// takesNegatives is the annotation of a command whose arguments can be negative numbers.
const takesNegatives = "negatives"

var negative = regexp.MustCompile(`^-\.?[0-9]`)

// padNegatives puts a space before the negative numbers among a command's arguments, because the
// flags' parser takes -5 for a flag. The result is never nil: cobra would read the process's arguments.
func padNegatives(root *cobra.Command, args []string) []string {
	out := append([]string{}, args...)
	cmd, _, err := root.Find(args)
	if err != nil || cmd.Annotations[takesNegatives] == "" {
		return out
	}
	for i := 0; i < len(out); i++ {
		if name, long := strings.CutPrefix(out[i], "--"); long {
			if f := cmd.Flag(name); f != nil && f.NoOptDefVal == "" {
				i++ // the flag's value
			}
		} else if negative.MatchString(out[i]) {
			out[i] = " " + out[i]
		}
	}
	return out
}

// parseDuration reads the durations of the API, and days and weeks as in 3d.
func parseDuration(text string) (api.Duration, error) {
	if d, err := api.ParseDuration(text); err == nil {
		return d, nil
	}
	if d, ok := parseAge(text); ok && !strings.HasSuffix(text, " ago") {
		return api.Duration(d), nil
	}
	return 0, &api.FieldError{Field: "duration", Got: text, Want: `a duration such as "90s", "1h30m" or "3d", or a number of seconds`}
}
