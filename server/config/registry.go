package config

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/tenement-fleet/tenement/api"
)

// Registry is [registry."HOST"]: an [api.ImageRegistry] whose password and roots are in files.
type Registry struct {
	api.ImageRegistry
	PasswordFile string `json:"password_file,omitempty"`
	CAFile       string `json:"ca_file,omitempty"`
}

var registryKeys = []key[Registry]{
	text("username", "the user as whom the servers pull", func(r *Registry) *string { return &r.Username }),
	text("password_file", "file with that user's password or token", func(r *Registry) *string { return &r.PasswordFile }).in("password"),
	list("mirrors", "asked first, in this order: `HOST` or `HOST/PREFIX`", func(r *Registry) *[]string { return &r.Mirrors }),
	truth("plain_http", "allow HTTP without TLS; loopback needs no such permission", func(r *Registry) *bool { return &r.PlainHTTP }),
	text("ca_file", "file with further roots by which to trust the connection", func(r *Registry) *string { return &r.CAFile }).in("ca"),
}

// Read returns the registry with what its files hold. Its errors hold no secret.
func (r *Registry) Read() (api.ImageRegistry, error) {
	out := r.ImageRegistry
	password, passwordErr := readTLSFile("the registry's password", r.PasswordFile)
	ca, caErr := readTLSFile("the registry's roots", r.CAFile)
	out.Password, out.CA = strings.TrimRight(password, "\r\n"), ca
	return out, cmp.Or(passwordErr, caErr)
}

// ImageRegistries returns the registries of the file's [registry."HOST"] tables.
func (c *Config) ImageRegistries() (all []api.ImageRegistry, _ error) {
	for i := range c.Registries {
		r, err := c.Registries[i].Read()
		if err != nil {
			return nil, fmt.Errorf("declare registry %s: %w", r.Host, err)
		}
		all = append(all, r)
	}
	return all, nil
}

// RegistrySecretFiles returns the files of the [registry."HOST"] tables that programs must not see.
func (c *Config) RegistrySecretFiles() (names []string) {
	for i := range c.Registries {
		if name := c.Registries[i].PasswordFile; name != "" {
			names = append(names, name)
		}
	}
	return names
}

func (l *loader) readRegistries() {
	const want = `a table for each registry, with its host in quotes, such as [registry."ghcr.io"]`
	tables, ok := l.doc.root["registry"].(map[string]any)
	if v := l.doc.root["registry"]; !ok && v != nil {
		l.add([]string{"registry"}, kindOf(v), want, "")
	}
	if len(tables) > 0 && l.pushed {
		l.notes = append(l.notes, "[registry] counts only in a server's own file: 'ten registry login' stores a login")
	}
	for _, name := range sortedKeys(tables) {
		path, before := []string{"registry", name}, len(l.problems)
		r := Registry{ImageRegistry: api.ImageRegistry{Host: api.ImageHost(name), Source: api.SourceFile}}
		values, ok := tables[name].(map[string]any)
		switch {
		case !ok || !api.ValidImageHost(r.Host):
			l.add(path, "no such table", want, "")
			continue
		case slices.ContainsFunc(l.cfg.Registries, func(o Registry) bool { return o.Host == r.Host }):
			l.add(path, "a second table for "+r.Host, "one", "")
		}
		readTable(l, path, "", values, registryKeys, &r, func(string) {})
		for _, file := range []*string{&r.PasswordFile, &r.CAFile} {
			if *file != "" {
				*file = l.abs(l.dir, *file)
			}
		}
		if r.Mirrors = orNil(r.Mirrors); len(l.problems) == before {
			l.checkRegistry(path, &r)
		}
		l.cfg.Registries = append(l.cfg.Registries, r)
	}
}

func (l *loader) checkRegistry(path []string, r *Registry) {
	if (r.Username == "") != (r.PasswordFile == "") {
		l.add(path, "one of username and password_file", "both or neither", "")
		return
	}
	whole := r.ImageRegistry
	if !l.elsewhere && !l.pushed {
		if !l.checkAlertFiles(path, &Alert{PasswordFile: r.PasswordFile, CAFile: r.CAFile}) { // the keys are the same
			return
		}
		whole, _ = r.Read() // the server reports a file that changes just now
	}
	for _, f := range api.FieldsOf(whole.Validate()) {
		at := path
		if i := slices.IndexFunc(registryKeys, func(k key[Registry]) bool { return k.field == f.Field }); i >= 0 {
			at = append(slices.Clone(path), registryKeys[i].name)
		}
		l.add(at, quoted(f.Got), f.Want, "")
	}
}
