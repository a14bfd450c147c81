package config

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"slices"

	"github.com/tenement-fleet/tenement/api"
	"github.com/tenement-fleet/tenement/internal/typed"
)

// envFileKey only checks the form of env_file: readEnvFile reads the file.
var envFileKey = key[api.Service]{
	name: "env_file", field: "env_file", want: "text in quotes",
	doc: "file with lines NAME=VALUE, relative to this file; they become secret variables, unless env has the name",
	set: func(_ *api.Service, v any) bool { name, _ := v.(string); return name != "" },
	get: func(*api.Service) any { return nil },
}

// readEnvFile adds the variables of a service's env_file. It reports whether the file is on another
// machine. Then secret_env has to name the variables, so that the cluster keeps their values.
func (l *loader) readEnvFile(service []string, values map[string]any, s *api.Service) (absent bool) {
	name, _ := values[envFileKey.name].(string)
	if name == "" {
		return false
	}
	at := append(slices.Clone(service), envFileKey.name)
	data, err := []byte(nil), fs.ErrNotExist
	if l.pushed || !l.elsewhere {
		data, err = os.ReadFile(l.abs(l.dir, name))
	}
	if l.elsewhere && errors.Is(err, fs.ErrNotExist) {
		if len(s.SecretEnv) == 0 {
			l.add(at, quoted(name)+", which is not here", "the names of its variables in secret_env", "")
		}
		return true
	}
	if err != nil {
		l.add(at, quoted(name)+fileTrouble(nil, err), "a file with lines NAME=VALUE", "")
		return true
	}
	env, err := typed.Env(typed.Decode(data))
	if err != nil {
		l.add(at, quoted(name)+", whose "+err.Error(), "a file with lines NAME=VALUE", "")
		return true
	}
	for variable, value := range env {
		env[variable] = api.Literal(value) // a password may hold {id}
		if _, own := s.Env[variable]; !own {
			s.SecretEnv = append(s.SecretEnv, variable)
		}
	}
	maps.Copy(env, s.Env)
	s.Env = env
	return false
}
