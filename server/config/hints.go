package config

import (
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/typed"
)

// syntaxHint says what is probably wrong with a line that is no TOML; "" if it can't tell.
func syntaxHint(line string) string {
	key, value, assigned := strings.Cut(line, "=")
	key, value = strings.TrimSpace(key), strings.TrimSpace(value)
	begins := func(set string) bool { return value != "" && strings.Contains(set, value[:1]) }
	const letters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789./~{$"
	switch {
	case !utf8.ValidString(line):
		return "save the file as UTF-8"
	case strings.HasPrefix(key, "//"), strings.HasPrefix(key, ";"):
		return "a comment begins with #"
	case strings.ContainsAny(line, "\u00a0\u200b\u202f\ufeff"):
		return "the line has an invisible character, such as a no-break space: type it again"
	case strings.ContainsAny(line, "“”„‟‘’‚«»"):
		return `write " instead of typographic quotes`
	case !assigned && strings.Contains(line, ":"):
		return `write KEY = "VALUE"`
	case slices.Contains([]string{"True", "False", "yes", "no", "on", "off"}, value):
		return "write true or false, or put text in quotes"
	case begins("[{") && !strings.ContainsAny(value, `"'`) && (begins("[") || strings.Contains(value, "=")):
		return `put text in quotes, as in ["a", "b"] and { A = "b" }`
	case begins(`"`) && strings.Count(value, `"`) == 1:
		return `close the text with "`
	case assigned && begins(letters):
		return "put text in quotes: " + key + ` = "…"`
	case assigned && begins(`"`) && strings.Contains(value, `\`):
		return `between " a backslash is written \\; between ' it is one`
	default:
		return ""
	}
}

// elsewhere returns a hint at the table that an unknown key belongs to.
func elsewhere(path []string) string {
	last := path[len(path)-1]
	if last == "port" {
		return "put it below [settings] for the port of ten itself, or below [service.NAME] for a program that needs a fixed port"
	}
	known := func(all []string) bool { return slices.Contains(firstParts("", all), last) }
	for _, table := range []struct {
		name string
		has  bool
	}{
		{"settings", known(names(settingKeys))},
		{"cluster", known(names(clusterKeys))},
		{"service.NAME", known(names(serviceKeys))},
		{"routing", known(names(routingKeys))},
	} {
		if table.has {
			return didYou + table.name + "." + last + "?"
		}
	}
	return ""
}

// shells run a command line as people type it.
var shells = []string{"sh", "bash", "dash", "zsh", "ash", "ksh", "busybox"}

// unexpanded matches what a shell would replace. Operators are words that a shell would act on.
var (
	unexpanded = regexp.MustCompile(`\$\{?[A-Z_][A-Z0-9_]*\}?`)
	operators  = []string{"&&", "||", "|", ";", "&", ">", ">>", "2>&1", "<"}
)

// shellWarning warns of parts of a command that only a shell understands; "" if there are none.
func shellWarning(s *api.Service) string {
	if slices.Contains(shells, s.Command[strings.LastIndexByte(s.Command, '/')+1:]) {
		return ""
	}
	for _, arg := range s.Args {
		if name := unexpanded.FindString(arg); name != "" {
			return "no shell reads it, so " + name + " stays as it is: write {port} for the port, and sh -c '…' for other variables"
		}
		if strings.HasPrefix(arg, "~/") {
			return "no shell reads it, so ~ stays as it is: write the full path"
		}
		if slices.Contains(operators, arg) {
			return "no shell reads it, so the program is given " + quoted(arg) + " as it is: write sh -c '…'"
		}
	}
	return ""
}

// shellHint says what to write instead of a command that only a shell has.
func shellHint(command string) string {
	name, _, variable := strings.Cut(command, "=")
	switch {
	case variable:
		return "variables such as " + name + " belong below [service.NAME.env]"
	case slices.Contains([]string{"cd", "source", ".", "export", "exec", "set", "ulimit", "umask"}, command):
		return "no shell reads it: write sh -c '…', or workdir for cd"
	default:
		return ""
	}
}

// foreignKeys maps the words of other tools to the keys of tenement.toml.
var foreignKeys = map[string]string{
	"cmd": "command", "run": "command", "exec": "command", "script": "command", "entrypoint": "command",
	"cwd": "workdir", "directory": "workdir", "working_dir": "workdir",
	"volumes": "writable", "memory": "memory_limit_mb", "host": "bind", "listen": "bind",
}

// dockerKeys says what to write in a service in place of a key of Docker Compose.
var dockerKeys = map[string]string{
	"volumes":     `writable = ["/data"] keeps a folder as the instance's data; mounts shows it files of the server`,
	"ports":       "HTTP needs no key: it arrives at ID.SERVICE.DOMAIN; listen = 5432 opens a port for another protocol",
	"expose":      "leave it out: other instances reach every port by name; port names the one that the program serves on",
	"environment": `write env = { NAME = "value" }`,
	"entrypoint":  "command replaces an image's ENTRYPOINT and CMD, and args alone replaces its CMD",
	"healthcheck": `write health = "/path", or health_command = "a shell line"`,
	"depends_on":  "leave it out: a call by name waits for the service, and wakes it",
	"networks":    "leave it out: allow says who may call a service",
	"working_dir": "write workdir",
}

// dockerHint returns the entry of dockerKeys for an unknown key; "" for none.
func dockerHint(path []string) string {
	if len(path) != 3 || path[0] != "service" {
		return ""
	}
	return dockerKeys[path[2]]
}

// likeliest returns the three known keys that the writer of an unknown one most likely meant.
func likeliest(got string, known []string) []string {
	got = strings.ToLower(got)
	const unrelated = 1000 // more than any distance between keys
	cost := make(map[string]int, len(known))
	for _, name := range known {
		switch d := typed.Distance(got, name); {
		case foreignKeys[got] == name:
			cost[name] = 0
		case d <= max(1, len(got)/3), strings.Contains(name, got), strings.Contains(got, name):
			cost[name] = d
		default:
			cost[name] = unrelated + d
		}
	}
	return slices.SortedStableFunc(slices.Values(known), func(a, b string) int { return cost[a] - cost[b] })[:min(3, len(known))]
}
