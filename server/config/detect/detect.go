// Package detect recognises the app in a directory and proposes its first tenement.toml. It reads
// the app's files and runs none of them.
package detect

import (
	"fmt"
	"io"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/typed"
	"github.com/tenement-fleet/tenement/server/config"
)

// App is what was found in a directory.
type App struct {
	config.Starter
	Kind  string   // such as "Flask"; "": nothing was recognised
	First []string // what the user has to do before the app can run
	Notes []string // what the user should know
}

// Finder returns the path of a program; "" if the machine lacks it.
type Finder func(name string) string

// slowStart is the startup_timeout, in seconds, of frameworks that load much code.
const slowStart = 60

// In returns the app in a directory.
func In(files fs.FS, find Finder) App { return recognise(project{files: files, find: find}) }

func recognise(blank project) App {
	// Node.js comes late: apps in other languages have a package.json for their assets.
	for _, try := range []func(*project){
		django, pythonFramework, ruby, php, golang, java, node, dockerfile, pythonScript, postgres,
	} {
		p := blank
		if try(&p); p.Kind != "" && !strings.ContainsRune(p.Command, 0) {
			return p.App
		}
	}
	return App{}
}

// WithPath returns a command with the path of its program in place of a bare name.
func WithPath(command string, find Finder) string {
	name, _, _ := strings.Cut(command, " ")
	if !plainWord.MatchString(name) || strings.Contains(name, "/") {
		return command
	}
	if found := find(name); found != "" {
		return quote(found) + strings.TrimPrefix(command, name)
	}
	return command
}

// project is a directory while one function tries to recognise it.
type project struct {
	App
	files fs.FS
	find  Finder

	installed bool // the root of its workspace holds its dependencies
}

// is records the kind of the app and the words of its command.
func (p *project) is(kind string, words ...string) {
	quoted := make([]string, len(words))
	for i, w := range words {
		quoted[i] = quote(w)
	}
	p.Kind, p.Command = kind, strings.Join(quoted, " ")
}

func (p *project) first(step string) { p.First = append(p.First, step) }
func (p *project) note(text string)  { p.Notes = append(p.Notes, text) }

var plainWord = regexp.MustCompile(`^[\w./:=@%+,{}-]+$`)

// quote writes a word so that api.SplitWords reads it back.
func quote(word string) string {
	if plainWord.MatchString(word) {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}

// simpleWords splits a command line; nil if the line needs a shell.
func simpleWords(line string) []string {
	words, err := api.SplitWords(line)
	if err != nil || len(words) == 0 || strings.ContainsAny(line, "$&|;<>`*") || strings.Contains(words[0], "=") {
		return nil
	}
	return words
}

// program returns the path of a program. It asks the user to install one that is missing.
func (p *project) program(name string) string {
	if found := p.find(name); found != "" {
		return found
	}
	p.first("install " + name + ": it is not in PATH")
	return name
}

func (p *project) has(name string) bool {
	_, err := fs.Stat(p.files, name)
	return err == nil
}

// glob returns the names that match the patterns, in the order of the patterns.
func (p *project) glob(patterns ...string) []string {
	var out []string
	for _, pattern := range patterns {
		names, _ := fs.Glob(p.files, pattern) // a bad pattern matches nothing
		out = append(out, names...)
	}
	return out
}

// read returns the start of a regular file; "" if it can't be read.
func (p *project) read(name string) string {
	name = path.Clean(name)
	if info, err := fs.Stat(p.files, name); err != nil || !info.Mode().IsRegular() {
		return ""
	}
	f, err := p.files.Open(name)
	if err != nil {
		return ""
	}
	defer func() { _ = f.Close() }()
	data, _ := io.ReadAll(io.LimitReader(f, 256<<10)) // a part is enough for a guess
	return strings.ToValidUTF8(typed.Decode(data), "")
}

// search returns the first file whose text matches, and the submatches. It leaves tests out.
func (p *project) search(text *regexp.Regexp, patterns ...string) (string, []string) {
	for _, name := range p.glob(patterns...) {
		if testFile.MatchString(name) {
			continue
		}
		if m := text.FindStringSubmatch(p.read(name)); m != nil {
			return name, m
		}
	}
	return "", nil
}

var (
	testFile    = regexp.MustCompile(`(^|/)(tests?/|test_|conftest\.)|_test\.`)
	readsPort   = regexp.MustCompile(`env\.PORT\b|["']PORT["']|\bPORT\b.*}\s*=\s*process\.env`)
	literalPort = regexp.MustCompile(`(?i)(?:\bport\s*:?=\s*|(?:\.listen|InetSocketAddress|Serve|\.Run|\.Start|Server)\(+(?:["'][\w.]*(?::|["'],\s*))?)(\d{4,5})\b`)
)

// portIn gives the app a fixed port if its source names one and does not read PORT.
func (p *project) portIn(file string) {
	text := p.read(file)
	if m := literalPort.FindStringSubmatch(text); m != nil && !readsPort.MatchString(text) {
		p.fixPort(file, m[1])
	}
}

func (p *project) fixPort(file, digits string) {
	switch port, err := strconv.ParseUint(digits, 10, 16); {
	case err != nil:
	case port == config.DefaultPort || port < 1024:
		p.first(fmt.Sprintf("make the app listen on $PORT: %s names port %d, which an instance can't have", file, port))
	default:
		p.Port = int(port)
		p.note(fmt.Sprintf("%s names port %d; for more instances, listen on $PORT and remove 'port'", file, port))
	}
}

// data makes those of the paths writable that exist.
func (p *project) data(names ...string) {
	p.Writable = append(p.Writable, slices.DeleteFunc(names, func(name string) bool { return !p.has(name) })...)
}
