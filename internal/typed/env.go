package typed

import (
	"fmt"
	"regexp"
	"strings"
)

// NamePattern matches the name of a variable.
const NamePattern = `[A-Za-z_][\w.-]*`

var (
	envBlank = regexp.MustCompile(`^[ \t]*(?:#.*)?\n`)
	// envAssignment has the name and the value: in double quotes, in single quotes, or bare.
	envAssignment = regexp.MustCompile(`^[ \t]*(?:export[ \t]+)?(` + NamePattern + `)[ \t]*=` +
		`(?:[ \t]*(?:"((?:[^"\\]|\\.)*)"|'([^']*)'|([^"'\s].*?)))??(?:[ \t]+#.*)?[ \t]*\n`)
	envEscapes = strings.NewReplacer(`\n`, "\n", `\"`, `"`, `\\`, `\`)
)

// Env reads the usual form of .env files. A value in quotes may span lines. Nothing is
// expanded: a password may hold a $.
func Env(text string) (map[string]string, error) {
	env := map[string]string{}
	text = strings.ReplaceAll(text, "\r\n", "\n") + "\n"
	for line := 1; text != ""; {
		taken := envBlank.FindString(text)
		if taken == "" {
			m := envAssignment.FindStringSubmatch(text)
			if m == nil {
				return nil, fmt.Errorf("line %d is not NAME=VALUE with balanced quotes", line)
			}
			taken, env[m[1]] = m[0], envEscapes.Replace(m[2])+m[3]+m[4]
		}
		line, text = line+strings.Count(taken, "\n"), text[len(taken):]
	}
	return env, nil
}
