package compose

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strings"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/typed"
)

var (
	reference  = regexp.MustCompile(`^\$(?:(\w+)|\{([A-Za-z_]\w*)(\}|:?[-?+]))`)
	assignment = regexp.MustCompile(`(?m)^[ \t]*(?:export[ \t]+)?(` + typed.NamePattern + `)[ \t]*=[ \t]*('?)`)
	bareName   = regexp.MustCompile(`(?m)^[ \t]*(` + typed.NamePattern + `)[ \t\r]*$`)
	envName    = regexp.MustCompile(`^` + typed.NamePattern + `$`)

	secretName  = regexp.MustCompile(`(?i)PASS|._PW|SECRET|TOKEN|SALT|CREDENTIAL|PRIVATE|KEYS?($|_)|_AUTH$|DSN`)
	secretValue = regexp.MustCompile(`(?i)://[^/@\s]*:[^@\s]+@|(password|pwd)=`)
)

func looksSecret(name, value string) bool {
	return secretName.MatchString(name) && !strings.HasSuffix(name, "_FILE") || secretValue.MatchString(value)
}

// lookup returns a variable of the shell, or else of .env.
func (r *reader) lookup(name string) (string, bool) {
	if value := r.getenv(name); value != "" {
		return value, true
	}
	value, ok := r.dotenv[name]
	return value, ok
}

// text returns a scalar with its variables replaced; "" for any other value.
func (r *reader) text(v any) string {
	s, _ := v.(string)
	r.outside = nil
	return r.expand(s, r.lookup, 0)
}

// expand replaces $NAME, ${NAME} and the forms with -, ? and +, as Docker does. $$ is a $.
func (r *reader) expand(s string, lookup func(string) (string, bool), depth int) string {
	var b strings.Builder
	for r.err == nil {
		i := strings.IndexByte(s, '$')
		if i < 0 {
			break
		}
		b.WriteString(s[:i])
		m := reference.FindStringSubmatch(s[i:])
		if m == nil || m[1] != "" && m[1][0] <= '9' {
			b.WriteByte('$')
			s = strings.TrimPrefix(s[i+1:], "$")
			continue
		}
		name, operator, word := m[1]+m[2], strings.TrimPrefix(m[3], ":"), ""
		if s = s[i+len(m[0]):]; operator != "" && operator != "}" {
			if word, s, r.err = cutBrace(s); r.err != nil {
				r.err = fmt.Errorf("${%s: %w", name, r.err)
			}
		}
		value, set := lookup(name)
		set = set && (value != "" || operator == m[3])
		switch {
		case operator == "+" && set, operator == "-" && !set:
			value = r.expand(word, lookup, depth+1)
		case operator == "+":
			value = ""
		case set:
			r.outside = append(r.outside, name)
		default:
			r.unset = append(r.unset, name)
		}
		r.err = cmp.Or(r.err, r.spend(len(value)+len(word), depth))
		b.WriteString(value)
	}
	return b.String() + s
}

// cutBrace cuts a text at the brace that closes an open one.
func cutBrace(s string) (inside, after string, _ error) {
	open := 1
	for i := range len(s) {
		switch s[i] {
		case '{':
			open++
		case '}':
			if open--; open == 0 {
				return s[:i], s[i+1:], nil
			}
		}
	}
	return "", "", errors.New("the closing brace is missing; $$ is a literal $")
}

// envFile reads a file of variables. Values may use earlier variables, unless they are in single quotes.
func (r *reader) envFile(name string) (map[string]string, error) {
	text, err := r.read(name)
	if err != nil {
		return nil, err
	}
	written, err := typed.Env(text)
	if err != nil { // a name alone takes its value from the shell
		text = bareName.ReplaceAllString(text, "$1=$${$1}")
		written, err = typed.Env(text)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	env := map[string]string{}
	lookup := func(name string) (string, bool) {
		if value, ok := env[name]; ok {
			return value, true
		}
		return r.lookup(name)
	}
	for _, m := range assignment.FindAllStringSubmatch(text, -1) {
		if value, ok := written[m[1]]; ok && m[2] == "" {
			env[m[1]] = r.expand(value, lookup, 0)
		} else if ok {
			env[m[1]] = value
		}
	}
	return env, nil
}

// readVariables collects the variables of a service. Those whose values the compose file does not
// hold are private: they stay out of tenement.toml.
func (s *service) readVariables() error {
	for _, entry := range listOf(s.take("env_file")) {
		required := true
		if long, ok := entry.(table); ok {
			entry, required = long["path"], s.text(long["required"]) != "false"
		}
		name := s.text(entry)
		env, err := s.envFile(resolve(s.dir, name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if err != nil && required {
			s.note("env_file %s does not exist, so its variables are missing", name)
		}
		for name, value := range env {
			s.env[name], s.private[name] = value, true
		}
	}
	written := tableOf(s.take("environment"))
	for _, name := range sortedKeys(written) {
		if written[name] != nil {
			unset := len(s.unset)
			s.env[name] = s.text(written[name])
			s.private[name] = len(s.outside) > 0 || len(s.unset) > unset // the user will fill it in
		} else if value, ok := s.lookup(name); ok {
			s.env[name], s.private[name] = value, true
		} else if !s.private[name] {
			s.note("variable %s has no value in the shell or in .env, and is left out", name)
		}
	}
	return nil
}

// writeVariables returns the lines for the service's file of private variables.
func (s *service) writeVariables() string {
	var secret []string
	var file strings.Builder
	escapes := strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`)
	for _, name := range sortedKeys(s.env) {
		value := s.withHosts("variable "+name, name, s.env[name])
		switch {
		case name == "" || strings.ContainsAny(name, "=\x00") || strings.Contains(value, "\x00") || s.private[name] && !envName.MatchString(name):
			s.note("variable %q is left out: ten can't store its name or value", name)
			continue
		case s.private[name]:
			fmt.Fprintf(&file, "%s=\"%s\"\n", name, escapes.Replace(value))
		default:
			s.lines = append(s.lines, "env."+line(name, api.Literal(value)))
		}
		if s.private[name] || looksSecret(name, value) {
			secret = append(secret, name)
		}
	}
	if file.Len() > 0 {
		s.lines = append(s.lines, line("env_file", s.envFileName()))
	}
	if len(secret) > 0 {
		s.lines = append(s.lines, line("secret_env", secret))
	}
	return file.String()
}

func (s *service) envFileName() string { return SecretsDir + "/" + s.name + ".env" }

// setting is text for a key that has no place for secrets. It says so if a value comes from .env.
func (s *service) setting(key string, v any) string {
	text := s.text(v)
	for _, name := range s.outside {
		if value, _ := s.lookup(name); value != "" && looksSecret(name, value) {
			s.exposes = true
			s.note("%s holds the value of $%s, which looks like a secret: let the program read a variable before you commit this file", key, name)
		}
	}
	return text
}

// shellLine joins words for a shell, or with quote false takes them as shell text. A variable of
// .env stays a variable, and the service gets it.
func (s *service) shellLine(words []any, quote bool) string {
	const mark = "\x00"
	parts := make([]string, len(words))
	for i, word := range words {
		text, _ := word.(string)
		parts[i] = s.expand(strings.ReplaceAll(text, mark, ""), func(name string) (string, bool) {
			value, ok := s.lookup(name)
			if value == "" {
				return value, ok
			}
			if own, has := s.env[name]; has && own != value || slices.Contains([]string{"HOME", "PATH", "PORT", "PWD", "USER"}, name) {
				name = "COMPOSE_" + name
			}
			s.env[name], s.private[name] = value, true
			return mark + name + mark, true
		}, 0)
		if quote {
			parts[i] = shellWord(parts[i])
		}
	}
	var b strings.Builder
	var open rune // the quote that the shell is in
	for i, part := range strings.Split(strings.Join(parts, " "), mark) {
		switch {
		case i%2 == 0:
			b.WriteString(part)
			open = quoteAfter(open, part)
		case open == '\'':
			b.WriteString(`'"${` + part + `}"'`)
		case open == '"':
			b.WriteString("${" + part + "}")
		default:
			b.WriteString(`"${` + part + `}"`)
		}
	}
	return b.String()
}

// quoteAfter returns the quote that is open after a piece of shell text; 0 for none.
func quoteAfter(open rune, text string) rune {
	escaped := false
	for _, c := range text {
		switch {
		case escaped:
			escaped = false
		case c == '\\' && open != '\'':
			escaped = true
		case c == open:
			open = 0
		case open == 0 && (c == '\'' || c == '"'):
			open = c
		}
	}
	return open
}

var plainWord = regexp.MustCompile(`^[\w./:=@%+,-]+$`)

func shellWord(word string) string {
	if plainWord.MatchString(word) {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}
