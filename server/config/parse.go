package config

import (
	"path"
	"slices"
	"strings"

	"github.com/tenement-fleet/tenement/api"
)

// Parse reads the services and instances from the tenement.toml of another machine. It does not
// check whether programs and directories exist: only that machine can tell. Relative paths start
// from dir, the file's directory there. With an empty dir they stay relative. Its error is
// [Problems].
func Parse(data []byte, dir string) ([]*api.Service, []api.Ref, error) {
	cfg, err := ParseFile(data, dir)
	if err != nil {
		return nil, nil, err
	}
	return cfg.Services, cfg.Instances, nil
}

// ParseFile is [Parse] for the whole file.
func ParseFile(data []byte, dir string) (*Config, error) {
	l := newLoader(Options{Root: true, Dir: "/"})
	l.elsewhere = true
	l.parse(fileName, data)
	l.dir = dir
	return l.load()
}

// moveTo makes the paths of a service start from the file's directory on another machine. Paths
// there have slashes, whatever this system uses.
func (l *loader) moveTo(at []string, s *api.Service) {
	if l.dir != "" && !path.IsAbs(l.dir) {
		l.add(at, quoted(l.dir), "an absolute path as the file's directory", "")
		return
	}
	join := func(name *string) {
		if *name == "" || l.dir == "" || path.IsAbs(*name) || strings.HasPrefix(*name, "{") && hasPlaceholder(*name) {
			return
		}
		*name = path.Join(l.dir, *name)
	}
	if slices.Contains([]api.Isolation{api.IsolationFirecracker, api.IsolationQEMU}, s.Isolation) {
		join(&s.Kernel)
		join(&s.Rootfs)
		return
	}
	if s.Rootfs != "" && s.Isolation != api.IsolationProcess {
		join(&s.Rootfs)
		return
	}
	if s.Workdir == "" {
		s.Workdir = l.dir
	}
	join(&s.Workdir)
	if strings.Contains(s.Command, "/") {
		join(&s.Command)
	}
}
