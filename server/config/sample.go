package config

import (
	"bytes"
	"cmp"
	"fmt"
	"strings"

	"github.com/tenement-fleet/tenement/api"
)

// Starter is a first tenement.toml, with one service and one instance.
type Starter struct {
	Name           string
	Command        string // without it and Image, the service is an example in comments
	Image          string
	Workdir        string
	Port           int
	Writable       []string
	Env            map[string]string
	StartupSeconds int  // 0: the default
	StaysAwake     bool // its clients do not come through ten, so no request would wake it
	Settings       map[string]any
}

// Sample returns a short tenement.toml with the given settings and one service, which runs the
// command. Without a command the service is commented out.
func Sample(name, command string, settings map[string]any) []byte {
	return (&Starter{Name: name, Command: command, Settings: settings}).Text()
}

// Text returns the file.
func (s *Starter) Text() []byte {
	var b bytes.Buffer
	b.WriteString("# 'ten config' shows every key; docs/configuration.md has examples.\n")
	if len(s.Settings) > 0 {
		writeSettings(&b, []string{"settings"}, s.Settings)
	}
	b.WriteByte('\n')
	for line := range strings.Lines(s.service()) {
		if s.Command == "" && s.Image == "" && line != "\n" {
			b.WriteString("# ")
		}
		b.WriteString(line)
	}
	return b.Bytes()
}

// writeSettings writes a table. A value that is a map becomes a table below it.
func writeSettings(b *bytes.Buffer, path []string, settings map[string]any) {
	header(b, path)
	for _, name := range sortedKeys(settings) {
		if table, ok := settings[name].(map[string]any); ok {
			defer writeSettings(b, append(path[:len(path):len(path)], name), table) // after this table's keys
		} else {
			fmt.Fprintf(b, "%s = %s\n", name, literal(settings[name]))
		}
	}
}

// service returns the tables of the service and its instance.
func (s *Starter) service() string {
	name := s.Name
	if !api.ValidName(name) || api.ReservedName(name) {
		name = "app"
	}
	var b bytes.Buffer
	explain := func(key string, v any, why string) { fmt.Fprintf(&b, "%-25s # %s\n", key+" = "+literal(v), why) }
	header(&b, []string{"service", name})
	if s.Image != "" {
		assign(&b, "image", s.Image)
	}
	if s.Image == "" || s.Command != "" {
		assign(&b, "command", cmp.Or(s.Command, "./server --port {port}"))
	}
	if s.Workdir != "" {
		assign(&b, "workdir", s.Workdir)
	}
	for _, variable := range sortedKeys(s.Env) {
		fmt.Fprintf(&b, "env.%s = %s\n", tomlKey(variable), literal(s.Env[variable]))
	}
	if s.Port != 0 {
		explain("port", s.Port, "a fixed port: one instance a server")
	}
	if len(s.Writable) > 0 {
		explain("writable", s.Writable, "each instance gets its own copy")
	}
	if s.StartupSeconds != 0 {
		explain("startup_timeout", s.StartupSeconds, "seconds until it must listen")
	}
	if !s.StaysAwake {
		explain("idle_timeout", 300, "seconds until it sleeps; a request wakes it")
	}
	explain("spawn_on_request", false, "true: a request for a new id creates it")
	explain("storage_replicas", 0, "1: a copy on another server; see also 'ten backup'")
	header(&b, []string{"instances"})
	assign(&b, name, []string{"one"})
	return b.String()
}
