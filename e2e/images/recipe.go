//go:build linux

// Package images builds container images from Debian's packages, without Docker, and serves them
// from a registry. Each is laid out as the official image of its program is. The tests run them with ten.
//
// A file in recipes/ reads like a Dockerfile. Lines that begin with a tab are the body of the line before.
//
//	FROM name          another recipe; without it the image begins empty
//	APT a b -c*        a layer with these packages and what they depend on, but for those that match c*
//	RUN                a layer with what the body, a script, changes inside the image
//	HOST               the same for a script that runs on this machine, in the image's root directory
//	FILE path mode     a layer with the body as a file
//	ENV NAME=value, USER, WORKDIR, EXPOSE, VOLUME, STOPSIGNAL, ENTRYPOINT [...], CMD [...], HEALTHCHECK [...]
package images

import (
	"embed"
	"encoding/json"
	"fmt"
	"io/fs"
	"strings"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
)

//go:embed recipes
var recipes embed.FS

// Names lists the images. The recipes in recipes/base are only material for those, and for tests.
func Names() []string {
	entries, _ := recipes.ReadDir("recipes") // it is embedded
	var names []string
	for _, e := range entries {
		if !e.IsDir() {
			names = append(names, e.Name())
		}
	}
	return names
}

// step is a line of a recipe with its body.
type step struct{ word, args, body string }

// readRecipe returns the steps of a recipe, after those of the recipes that it is built from.
func readRecipe(name string) ([]step, error) {
	text, err := fs.ReadFile(recipes, "recipes/"+name)
	if err != nil {
		return nil, fmt.Errorf("no image is called %q: there are %s", name, strings.Join(Names(), ", "))
	}
	var steps []step
	for line := range strings.Lines(string(text)) {
		word, args, _ := strings.Cut(strings.TrimSpace(line), " ")
		switch body, indented := strings.CutPrefix(line, "\t"); {
		case indented && len(steps) > 0:
			steps[len(steps)-1].body += body
		case word == "" || word == "#":
		case word == "FROM":
			if steps, err = readRecipe(args); err != nil {
				return nil, err
			}
		default:
			steps = append(steps, step{word: word, args: args})
		}
	}
	return steps, nil
}

// configure applies a step that makes no layer.
func configure(c *v1.Config, s step) error {
	switch s.word {
	case "ENV":
		name, _, _ := strings.Cut(s.args, "=")
		for i, kv := range c.Env {
			if strings.HasPrefix(kv, name+"=") {
				c.Env[i] = s.args
				return nil
			}
		}
		c.Env = append(c.Env, s.args)
	case "USER":
		c.User = s.args
	case "WORKDIR":
		c.WorkingDir = s.args
	case "STOPSIGNAL":
		c.StopSignal = s.args
	case "EXPOSE":
		c.ExposedPorts = set(s.args)
	case "VOLUME":
		c.Volumes = set(s.args)
	case "ENTRYPOINT":
		c.Cmd = nil
		return json.Unmarshal([]byte(s.args), &c.Entrypoint)
	case "CMD":
		return json.Unmarshal([]byte(s.args), &c.Cmd)
	case "HEALTHCHECK":
		c.Healthcheck = &v1.HealthConfig{Interval: 30 * time.Second, Timeout: 5 * time.Second, Retries: 3}
		return json.Unmarshal([]byte(s.args), &c.Healthcheck.Test)
	default:
		return fmt.Errorf("%s is no word of a recipe", s.word)
	}
	return nil
}

func set(words string) map[string]struct{} {
	m := map[string]struct{}{}
	for word := range strings.FieldsSeq(words) {
		m[word] = struct{}{}
	}
	return m
}
