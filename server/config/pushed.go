package config

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/tenement-fleet/tenement/api"
)

// ServiceNames returns the services that a directory's tenement.toml names, even if their keys have
// mistakes: a broken file must not stand in the way of a rollback.
func ServiceNames(dir string) []string {
	l := newLoader(Options{Dir: dir, File: fileName})
	l.readFile()
	return sortedKeys(l.asTable(nil, l.doc.root["service"]))
}

// LoadPushed reads the tenement.toml of a directory that becomes a bundle. The paths of its services
// are relative to the bundle. A secret variable needs no value here: the cluster may have it. Only
// Services, Instances, InstanceSettings and Warnings of the result count.
func LoadPushed(dir string) (*Config, error) {
	name := filepath.Join(dir, fileName)
	data, err := os.ReadFile(name)
	if err == nil {
		dir, err = filepath.Abs(dir)
	}
	if err != nil {
		return nil, fmt.Errorf("read configuration: %w", err)
	}
	l := newLoader(Options{Root: true, Dir: dir})
	l.elsewhere, l.pushed = true, true
	l.parse(name, data)
	l.dir = dir
	if l.doc.root["routing"] != nil {
		l.notes = append(l.notes, "[routing] counts only in a server's own file: 'ten routes set' makes a route")
	}
	return l.load()
}

// intoBundle rewrites the paths of a service that hold only on this machine.
func (l *loader) intoBundle(at []string, s *api.Service) {
	s.Source = api.SourceAPI
	if s.Bundle != "" {
		l.add(append(slices.Clone(at), "bundle"), quoted(s.Bundle), "no bundle: this directory is the bundle", "")
	}
	switch rel, inside := l.below(s.Workdir); {
	case hasPlaceholder(s.Workdir):
	case rel == ".":
		s.Workdir = ""
	case inside:
		s.Workdir = rel
	case !path.IsAbs(s.Workdir):
		l.add(append(slices.Clone(at), "workdir"), quoted(s.Workdir), "a directory inside "+l.dir, "put tenement.toml into a directory that holds all of the app")
	}
	if rel, inside := l.below(s.Command); !inside {
		l.unpinInterpreter(at, s)
	} else if filepath.IsAbs(s.Command) {
		s.Command = "./" + rel
	}
}

// below returns a path relative to the file's directory, and whether it stays inside.
func (l *loader) below(name string) (rel string, inside bool) {
	if path.IsAbs(name) && !filepath.IsAbs(name) {
		return "", false // a server's path, seen from Windows
	}
	rel, err := filepath.Rel(l.dir, l.abs(l.dir, name))
	return filepath.ToSlash(rel), err == nil && filepath.IsLocal(rel)
}

var (
	interpreter = regexp.MustCompile(`^(node|npm|bun|deno|python|ruby|php|java|go)[\d.]*$`)
	// laptopDir matches where version managers and the package managers of laptops install.
	laptopDir = regexp.MustCompile(`^/(home|root|Users|nix|snap|run/user|opt/(homebrew|hostedtoolcache))/|/(\.\w+|nvm)/`)
)

// unpinInterpreter undoes what 'ten init' does. That command writes the path of this machine's
// interpreter, and the servers have theirs elsewhere. The result depends on the text alone, so a
// laptop and a pipeline deploy the same service.
func (l *loader) unpinInterpreter(at []string, s *api.Service) {
	dir, name := path.Dir(s.Command), path.Base(s.Command)
	usual := s.Env["PATH"] == "" && slices.Contains(strings.Split(defaultPath, ":"), dir)
	if !path.IsAbs(dir) || !interpreter.MatchString(name) || !usual && !laptopDir.MatchString(s.Command) {
		return
	}
	l.notes = append(l.notes, fmt.Sprintf("%s.command: the servers run the %s of their PATH, not %s", dotted(at), name, s.Command))
	s.Command = name
	if rest, ok := strings.CutPrefix(s.Env["PATH"], dir+":"); ok {
		s.Env["PATH"] = rest
	}
}
