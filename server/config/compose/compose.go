// Package compose turns the files of Docker Compose into a tenement.toml. It names everything that
// it does not carry over, and its result always loads.
package compose

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/server/config"
)

// SecretsDir is the directory beside tenement.toml for the values that must not be committed.
const SecretsDir = ".secrets"

// firstID is the id of each service's first instance. Instances with the same id may call each other.
const firstID = "one"

// Result is a converted project.
type Result struct {
	Text     []byte            // of tenement.toml
	Services []string          // those that are not commented out
	Notes    []string          // what the user has to know; Text has them as comments
	Secrets  map[string]string // the files for [SecretsDir], by their path from tenement.toml
	// Exposes says that Text holds a secret which the compose file does not hold.
	Exposes bool
}

// Find returns the files that Docker would read in a directory; none if it has no compose file.
func Find(dir string) (files []string) {
	for _, kind := range []string{"", ".override"} {
		for _, pattern := range []string{"compose%s.yaml", "compose%s.yml", "docker-compose%s.yml", "docker-compose%s.yaml"} {
			name := filepath.Join(dir, fmt.Sprintf(pattern, kind))
			if _, err := os.Stat(name); err == nil {
				files = append(files, name)
				break
			}
		}
		if len(files) == 0 {
			break
		}
	}
	return files
}

// project is a compose project while it is converted.
type project struct {
	reader
	top   table // the files without their services
	title string
	all   []*service
}

// Convert reads one or more compose files, of which each overrides those before it. Variables come
// from getenv and from the .env beside the first file.
func Convert(files []string, getenv func(string) string) (*Result, error) {
	dir, err := filepath.Abs(filepath.Dir(files[0]))
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", files[0], err)
	}
	p := &project{reader: reader{dir: dir, getenv: getenv}, top: table{}}
	if info, err := os.Stat(filepath.Join(dir, ".env")); err == nil && !info.IsDir() { // a virtualenv may have the name
		if p.dotenv, err = p.envFile(filepath.Join(dir, ".env")); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	written := table{}
	for _, file := range files {
		more, err := p.services(file, dir, p.top, 0)
		if err != nil {
			return nil, err
		}
		mergeInto(written, more)
	}
	if len(written) == 0 || len(written) > maxServices {
		return nil, fmt.Errorf("read %s: it has %d services, want a compose file with 1 to %d", files[0], len(written), maxServices)
	}
	p.title = validName(cmp.Or(p.text(p.top["name"]), filepath.Base(dir)))
	p.declare(written)
	for _, s := range p.all {
		if err := cmp.Or(s.survey(), p.err); err != nil {
			return nil, fmt.Errorf("read %s: service %s: %w", files[0], s.original, err)
		}
	}
	result := p.write(filepath.Base(files[0]))
	if p.err != nil {
		return nil, fmt.Errorf("read %s: %w", files[0], p.err)
	}
	return result, nil
}

const maxServices = 500

// declare gives each service its name. A name that ten takes as it is stays with its service.
func (p *project) declare(written table) {
	taken := map[string]bool{}
	for _, original := range sortedKeys(written) {
		name := original
		if !api.ValidName(name) || api.ReservedName(name) {
			name = validName(original)
			for n := 2; taken[name] || written[name] != nil || api.ReservedName(name); n++ {
				name = fmt.Sprint(validName(original), "-", n)
			}
		}
		taken[name] = true
		p.all = append(p.all, &service{
			project: p, original: original, name: name, rest: tableOf(written[original]),
			env: map[string]string{}, private: map[string]bool{}, links: map[string]string{},
		})
	}
}

var notInName = regexp.MustCompile(`[^a-z0-9]+`)

func validName(text string) string {
	name := notInName.ReplaceAllString(strings.ToLower(text), "-")
	return cmp.Or(strings.Trim(name[:min(len(name), api.MaxNameLen-4)], "-"), "app")
}

func (p *project) write(source string) *Result {
	result := &Result{Secrets: map[string]string{}}
	var tables, instances strings.Builder
	for _, s := range p.all {
		if private := s.convert(); private != "" {
			result.Secrets[s.envFileName()] = private
		}
		off := ""
		if s.off != "" {
			off, s.notes = "# ", slices.Insert(s.notes, 0, "commented out: "+s.off)
		} else {
			result.Services = append(result.Services, s.name)
		}
		tables.WriteByte('\n')
		for _, note := range s.notes {
			tables.WriteString("# note: " + note + "\n")
			result.Notes = append(result.Notes, s.name+": "+note)
		}
		for _, text := range append([]string{"[service." + s.name + "]"}, s.lines...) {
			tables.WriteString(off + text + "\n")
		}
		instances.WriteString(off + line(s.name, s.ids()) + "\n")
		result.Exposes = result.Exposes || s.exposes
	}
	head := "# Made from " + printable(source) + "; docs/compose.md says how. 'ten config' shows every key.\n" +
		"# With idle_timeout = 300 a service sleeps after five minutes, and a request or a call wakes it.\n"
	for _, note := range p.generalNotes() {
		head += "# note: " + note + "\n"
		result.Notes = append(result.Notes, note)
	}
	result.Text = []byte(head + tables.String() + "\n[instances]\n" + instances.String())
	return result
}

func (p *project) generalNotes() (notes []string) {
	depends, mounts, networks := false, false, map[string]bool{}
	for _, s := range p.all {
		depends, mounts = depends || len(s.needs) > 0, mounts || len(s.mounts) > 0
		networks[strings.Join(s.networks, " ")] = true
	}
	add := func(applies bool, note string) {
		if applies {
			notes = append(notes, printable(note))
		}
	}
	add(depends, "depends_on is not needed: a call waits for the service that it names, and wakes it")
	add(mounts, "mounts name paths of this machine: each server needs them, readable for all users")
	add(len(networks) > 1, "networks are not carried over: all these services may call each other, unless allow says otherwise")
	for _, key := range sortedKeys(p.top) {
		known := slices.Contains([]string{"version", "name", "volumes", "networks", "secrets", "configs"}, key)
		add(!known && !strings.HasPrefix(key, "x-"), "not carried over: "+key)
	}
	return notes
}

func line(key string, value any) string { return config.Line(key, value) }

// printable makes a text safe for a comment and for a terminal.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, text)
}
