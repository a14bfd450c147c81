package config

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/tenement-fleet/tenement/api"
)

// Render writes the configuration as a tenement.toml with every default spelled out.
// Loading it again gives the same configuration.
func (c *Config) Render() []byte {
	var b bytes.Buffer
	for _, t := range ownTables {
		renderTable(&b, []string{t.name}, t.keys, c)
	}
	if c.Traces.Endpoint != "" {
		header(&b, []string{"traces"})
		for _, k := range tracesKeys {
			assign(&b, strings.TrimPrefix(k.name, tracesPrefix), k.get(c))
		}
	}
	for _, s := range c.Services {
		renderTable(&b, []string{"service", s.Name}, serviceKeys, s)
		for _, name := range sortedKeys(s.Jobs) {
			renderTable(&b, []string{"service", s.Name, jobsTable, name}, jobKeys, new(s.Jobs[name]))
		}
	}
	ids := make(map[string][]string)
	for _, ref := range c.Instances {
		ids[ref.Service] = append(ids[ref.Service], ref.ID)
		if own := c.InstanceSettings[ref]; own != nil {
			renderTable(&b, []string{"service", ref.Service, instanceTable, ref.ID}, instanceKeys, own)
		}
	}
	if len(ids) > 0 {
		header(&b, []string{"instances"})
		for _, name := range sortedKeys(ids) {
			assign(&b, name, ids[name])
		}
	}
	if r := &c.Routing; r.Default != "" || len(r.Subdomain) > 0 || len(r.Path) > 0 {
		renderTable(&b, []string{"routing"}, routingKeys, r)
	}
	if c.Backup.To != "" {
		renderTable(&b, []string{"backup"}, backupKeys, &c.Backup)
	}
	for i := range c.Registries {
		renderTable(&b, []string{"registry", c.Registries[i].Host}, registryKeys, &c.Registries[i])
	}
	for i := range c.Alerts {
		renderTable(&b, []string{"alert", c.Alerts[i].Name}, alertKeys, &c.Alerts[i])
	}
	return b.Bytes()
}

// Redacted returns the configuration without the values of secret variables.
func (c *Config) Redacted() *Config {
	r := *c
	r.Alerts = redactedAlerts(c.Alerts)
	r.Services = make([]*api.Service, len(c.Services))
	for i, s := range c.Services {
		r.Services[i] = s.Redacted()
	}
	r.InstanceSettings = maps.Clone(c.InstanceSettings)
	for ref, own := range r.InstanceSettings {
		r.InstanceSettings[ref] = own.Redacted()
	}
	return &r
}

// renderTable writes a table and then the tables below it.
func renderTable[T any](b *bytes.Buffer, path []string, keys []key[T], t *T) {
	header(b, path)
	below := func(k key[T]) bool { return strings.Contains(k.name, ".") || strings.HasPrefix(k.want, "a table") }
	for _, k := range keys {
		if v := k.get(t); v != nil && !below(k) {
			assign(b, k.name, v)
		}
	}
	last := ""
	for _, k := range keys {
		v := k.get(t)
		if v == nil || !below(k) {
			continue
		}
		switch m := v.(type) {
		case map[string]string:
			renderMap(b, path, k.name, m)
			continue
		case map[string]int:
			renderMap(b, path, k.name, m)
			continue
		}
		sub, name, _ := strings.Cut(k.name, ".")
		if sub != last {
			header(b, append(slices.Clone(path), sub))
			last = sub
		}
		assign(b, name, v)
	}
}

func renderMap[V any](b *bytes.Buffer, path []string, name string, m map[string]V) {
	header(b, append(slices.Clone(path), strings.Split(name, ".")...))
	for _, key := range sortedKeys(m) {
		assign(b, key, m[key])
	}
}

func header(b *bytes.Buffer, path []string) {
	if b.Len() > 0 {
		b.WriteByte('\n')
	}
	parts := make([]string, len(path))
	for i, p := range path {
		parts[i] = tomlKey(p)
	}
	fmt.Fprintf(b, "[%s]\n", strings.Join(parts, "."))
}

// Line returns "KEY = VALUE" for a text, a list of texts, a number or a truth value.
func Line(name string, v any) string { return tomlKey(name) + " = " + literal(v) }

func assign(b *bytes.Buffer, name string, v any) {
	b.WriteString(Line(name, v) + "\n")
}

// literal returns the TOML of a value that a key's get has returned.
func literal(v any) string {
	switch v := v.(type) {
	case string:
		return tomlText(v)
	case []string:
		parts := make([]string, len(v))
		for i, s := range v {
			parts[i] = tomlText(s)
		}
		return "[" + strings.Join(parts, ", ") + "]"
	case float64:
		return strconv.FormatFloat(v, 'f', -1, 64)
	default:
		return fmt.Sprint(v)
	}
}

// tomlText returns a basic string. Of the escapes it uses \" and \\, and four hex digits for
// control characters: all versions of TOML read these.
func tomlText(s string) string {
	var b strings.Builder
	b.WriteByte('"')
	for _, r := range s {
		switch {
		case r == '"' || r == '\\':
			b.WriteByte('\\')
			b.WriteRune(r)
		case r < ' ' || r == 0x7f:
			fmt.Fprintf(&b, "\\u%04X", r)
		default:
			b.WriteRune(r)
		}
	}
	b.WriteByte('"')
	return b.String()
}

func tomlKey(name string) string {
	if bareKey(name) {
		return name
	}
	return tomlText(name)
}
